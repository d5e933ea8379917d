/** The `watch` command: prints lock changes. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockInfo } from '../../core/holders/lock-info.js';
import { identityOf } from '../../core/lease/owner.js';
import type { Locks } from '../../core/locks.js';
import { unmatchedKeysText } from '../../core/server/server-locks.js';
import type { CommandCall } from '../command-line.js';
import type { CommandIo } from '../command-io.js';
import { Interruption } from '../interruption.js';
import { modeText, waitingText } from '../mode-text.js';
import { withHints } from '../error-hints.js';

interface LockSummary {
  readonly key: string;
  readonly mode: string;
  readonly holders: readonly { readonly by: string; readonly fence: bigint }[];
  readonly waiting: number;
  readonly waitingCallers?: number;
}

/** Polls until it is interrupted or its time limit expires. */
export async function watch(
  locks: Locks,
  { subject, intervalMs, forMs }: Pick<CommandCall, 'subject' | 'intervalMs' | 'forMs'>,
  io: CommandIo,
): Promise<number> {
  const interruption = new Interruption();
  let before = new Map<string, LockSummary>();
  let hasNoted = false;
  const noteOnce = (keys: readonly string[]): void => {
    if (!hasNoted) io.note(unmatchedKeysText(subject ?? '', keys));
    hasNoted = true;
  };
  await locks.start();
  interruption.abortAfter(forMs);
  do {
    try {
      const now = await summarizeAll(locks.onServer.list(subject ?? '', noteOnce));
      printChanges(before, now, io);
      before = now;
    } catch (error) {
      io.note(withHints(error));
    }
    await sleep(intervalMs, undefined, { signal: interruption.signal }).catch(() => undefined);
  } while (!interruption.signal.aborted);
  interruption.dispose();
  return 0;
}

async function summarizeAll(locks: AsyncIterable<LockInfo>): Promise<Map<string, LockSummary>> {
  const seen = new Map<string, LockSummary>();
  for await (const snapshot of locks) seen.set(snapshot.key, summarize(snapshot));
  return seen;
}

function summarize(snapshot: LockInfo): LockSummary {
  const { key, holders, waiting, waitingCallers } = snapshot;
  const list = holders.map(({ owner, fence }) => ({ by: identityOf(owner), fence }));
  return {
    key,
    mode: modeText(snapshot),
    holders: list,
    waiting,
    ...(waitingCallers !== undefined && { waitingCallers }),
  };
}

function printChanges(
  before: ReadonlyMap<string, LockSummary>,
  now: ReadonlyMap<string, LockSummary>,
  io: CommandIo,
): void {
  const at = new Date().toISOString();
  for (const [key, seen] of now) {
    if (textOf(before.get(key)) !== textOf(seen))
      io.print({ at, ...seen }, () => line(at, key, textOf(seen)));
  }
  for (const key of before.keys()) {
    if (!now.has(key)) io.print({ at, key, holders: [], waiting: 0 }, () => line(at, key, textOf(undefined)));
  }
}

function line(at: string, key: string, text: string): string {
  return `${at.slice(11, 23)}  ${key}  ${text}`;
}

function textOf(seen: LockSummary | undefined): string {
  if (!seen) return 'free';
  const { mode, holders, waiting } = seen;
  const list = holders.map(({ by, fence }) => `${by} (fence ${fence})`).join(', ');
  return `${mode}  ${list === '' ? 'no holder' : `held by ${list}`}${waiting > 0 ? `  ${waitingText(seen)}` : ''}`;
}
