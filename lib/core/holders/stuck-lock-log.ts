/** Logs stuck locks and deadlocks, throttled per hold and in total. */
import { WarnOnce } from '../../common/errors/warn-once.js';
import type { Blocker } from './blocker.js';
import { detailsOf, type ClusterView } from './cluster-view.js';
import { countText, describeDeadlock, describeHolder, durationText, printedKey } from './holder-text.js';
import type { Deadlock } from './lock-info.js';
import type { ReportedHold } from './report-formats.js';

/** The interval between the lines about one hold doubles within these bounds. */
const MIN_REPEAT_MS = 60_000;
const MAX_REPEAT_MS = 900_000;
const MAX_LINES_PER_MINUTE = 10;
/** Beyond those lines, this many methods still get one each. */
const MAX_METHODS_PER_MINUTE = 100;

/** The CLI prints it too. */
export const STUCK_ADVICE =
  'First find out whether the holder hangs or is only slow: a forced release does not stop it, and lets the work run again.';

export class StuckLockLog {
  /** By the record of a hold, so that the next holder of the key starts afresh. */
  private readonly repeats = new WeakMap<object, { readonly atMs: number; readonly intervalMs: number }>();
  private readonly deadlocks = new WarnOnce('forget-oldest');
  private minute = { startMs: -Infinity, lines: 0, methods: new Set<string>() };

  constructor(private readonly warn: (message: string) => void) {}

  /** A lock that exceeds the limit of this minute is logged in a later one. */
  addStuck(stuck: readonly Blocker[], view: ClusterView, nowMs: number): void {
    const recordOf = (blocker: Blocker): object => blocker.holders[0] ?? blocker;
    const wasLogged = (blocker: Blocker): number => Number(this.repeats.has(recordOf(blocker)));
    for (const blocker of stuck.toSorted((a, b) => wasLogged(a) - wasLogged(b))) {
      const last = this.repeats.get(recordOf(blocker));
      if (last && nowMs - last.atMs < last.intervalMs) continue;
      const method = view.holdOf(blocker.owner ?? '')?.site ?? blocker.lock.pattern;
      if (!this.takeLine(`stuck ${method}`, nowMs)) continue;
      const intervalMs = last ? Math.min(last.intervalMs * 2, MAX_REPEAT_MS) : MIN_REPEAT_MS;
      this.repeats.set(recordOf(blocker), { atMs: nowMs, intervalMs });
      const total = stuck.length > 1 ? ` ${stuck.length} locks are stuck in all.` : '';
      this.warn(stuckMessage(blocker, view, nowMs) + total);
    }
  }

  hasLogged(cycle: readonly { readonly owner: string }[]): boolean {
    return this.deadlocks.isSuppressed(idOf(cycle));
  }

  addDeadlock(deadlock: Deadlock, nowMs: number): void {
    const methods = deadlock.cycle.map(({ details }) => details.site ?? '').sort();
    if (this.hasLogged(deadlock.cycle) || !this.takeLine(`deadlock ${methods.join()}`, nowMs)) return;
    this.deadlocks.markIfNew(idOf(deadlock.cycle));
    this.warn(
      `${describeDeadlock(deadlock)} It lasts until a wait times out or one of these locks is released. Acquire all keys in one call by passing an array.`,
    );
  }

  /** The locks of one method never use up the first line about another. */
  private takeLine(method: string, nowMs: number): boolean {
    if (nowMs - this.minute.startMs >= 60_000) this.minute = { startMs: nowMs, lines: 0, methods: new Set() };
    const { methods } = this.minute;
    const isFirst = !methods.has(method) && methods.size < MAX_METHODS_PER_MINUTE;
    if (isFirst) methods.add(method);
    return this.minute.lines++ < MAX_LINES_PER_MINUTE || isFirst;
  }
}

function idOf(cycle: readonly { readonly owner: string }[]): string {
  return cycle
    .map(({ owner }) => owner)
    .sort()
    .join(' ');
}

function stuckMessage(blocker: Blocker, view: ClusterView, nowMs: number): string {
  const { lock, owner = '', sinceMs, timeouts } = blocker;
  const callers = blocker.waiters?.callers ?? 0;
  const hold = view.holdOf(owner);
  const holder = describeHolder(owner, hold && detailsOf(hold));
  const duration = hold ? '' : ` for at least ${durationText(nowMs - sinceMs)}`;
  const limit = hold?.atMostMs === undefined ? '' : `, beyond its atMost of ${durationText(hold.atMostMs)}`;
  const waiting = callers === 0 ? '' : `, and ${callers} still ${callers === 1 ? 'waits' : 'wait'}`;
  return `The lock "${printedKey(lock)}" is stuck: it stays with ${holder}${duration}${limit}. In this process, ${countText(timeouts, 'call')} timed out behind that holder${waiting}. ${STUCK_ADVICE}${adviceFor(hold)}`;
}

/** Once-per-key calls and single flights, whose keys start with `~`, have no `atMost`. */
function adviceFor(hold: ReportedHold | undefined): string {
  if (hold?.isRetained)
    return ' The call that acquired the lock has returned, so look at the code that runs after it.';
  if (!hold || hold.atMostMs !== undefined || hold.key.startsWith('~')) return '';
  return ' If its work may take this long, use @Locked with an atMost.';
}
