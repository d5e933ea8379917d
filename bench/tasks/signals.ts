import { setTimeout as sleep } from 'node:timers/promises';
import { signallers, type Signaller, type Signals } from '../contestants/signals.js';
import { monotonicMs } from '../monotonic.js';
import { AFTERWARDS_MS } from './hand-offs.js';
import { serverUrl } from './instances.js';

export interface SignalTerms {
  readonly contestant: Signaller;
  readonly name: string;
}

const opened: Partial<Record<Signaller, Signals>> = {};
let waits: Promise<number[]> = Promise.resolve([]);

function signalsOf(contestant: Signaller): Signals {
  return (opened[contestant] ??= signallers[contestant](serverUrl()));
}

/** So many begin to wait for a signal; resolves when all of them do. */
export async function listen(terms: SignalTerms & { readonly waiters: number }): Promise<void> {
  const signals = signalsOf(terms.contestant);
  const hear = async (): Promise<number> => {
    await signals.wait(terms.name);
    return monotonicMs();
  };
  waits = Promise.all(Array.from({ length: terms.waiters }, hear));
  await signals.ready();
}

/** When each of them had it, on the monotonic clock. */
export function heard(_terms: object): Promise<number[]> {
  return waits;
}

/** Sends it so long from now; when that was called, on the monotonic clock, and how long the call took. */
export async function broadcast(
  terms: SignalTerms & { readonly afterMs: number },
): Promise<{ readonly calledAtMs: number; readonly callMs: number }> {
  const signals = signalsOf(terms.contestant);
  if (terms.afterMs > 0) await sleep(terms.afterMs);
  const calledAtMs = monotonicMs();
  await signals.broadcast(terms.name, { paid: true });
  const callMs = monotonicMs() - calledAtMs;
  if (terms.afterMs > 0) await sleep(AFTERWARDS_MS);
  return { calledAtMs, callMs };
}
