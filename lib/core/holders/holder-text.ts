/** The wording for holders and deadlocks that errors, the log and the CLI share. */
import { printable, quote } from '../../common/errors/errors.js';
import { identityOf } from '../lease/owner.js';
import type { Deadlock, HolderDetails } from './lock-info.js';
import { isClipped } from './report-formats.js';

/** As in `450 ms`, `12 s` or `35 min`. */
export function durationText(ms: number): string {
  if (ms < 2_000) return `${Math.round(ms)} ms`;
  return ms < 120_000 ? `${Math.round(ms / 1_000)} s` : `${Math.round(ms / 60_000)} min`;
}

export function countText(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** The readable key if it is printed unchanged, and otherwise the shortened one. The CLI accepts the result. */
export function printedKey({ key, name = key }: { readonly key: string; readonly name?: string }): string {
  const isExact = !isClipped(name) && printable(quote(name)) === `"${name}"` && !/^\s|\s$|\s\s/.test(name);
  return isExact ? name : key;
}

/** As in `Cart.pay on web-1 (held for 12 s, trace 4bf9…, waiting for "stock:7")`. */
export function describeHolder(owner: string, details: HolderDetails | undefined): string {
  if (!details) return identityOf(owner);
  const { site, heldMs, traceId, waitsFor } = details;
  const facts = [
    `held for ${durationText(heldMs)}`,
    ...(traceId === undefined ? [] : [`trace ${traceId}`]),
    ...(waitsFor.length === 0 ? [] : [`waiting for ${waitsFor.map(quote).join(' and ')}`]),
  ];
  const text = `${site === undefined ? '' : `${site} on `}${identityOf(owner)} (${facts.join(', ')})`;
  return printable(text).replaceAll('\n', ' ');
}

export function describeDeadlock({ cycle }: Deadlock): string {
  const steps = cycle.map(
    (step) =>
      `"${printedKey(step)}" (fence ${step.fence}) is held by ${describeHolder(step.owner, step.details)}`,
  );
  return `Deadlock: ${steps.join('; ')}.`;
}
