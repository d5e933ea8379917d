import type { Clock, Timer } from '../common/time/clock.js';

/** Schedules the next poll of a wait. */
export type PollTimer = (callback: () => void, delayMs: number) => Pick<Timer, 'clear'>;

interface Group {
  readonly timer: Timer;
  readonly callbacks: Set<() => void>;
}

/**
 * Returns a timer whose callback joins the pending ones with the same delay, and so may run early. Their polls then
 * start in one tick, and can share a request.
 */
export function sharedPollTimer(clock: Clock): PollTimer {
  const groups = new Map<number, Group>();
  const open = (delayMs: number): Group => {
    const callbacks = new Set<() => void>();
    const timer = clock.setTimer(() => {
      groups.delete(delayMs);
      for (const callback of callbacks) callback();
    }, delayMs);
    return { timer, callbacks };
  };
  return (callback, delayMs) => {
    const group = groups.getOrInsertComputed(delayMs, () => open(delayMs));
    group.callbacks.add(callback);
    return {
      clear() {
        group.callbacks.delete(callback);
        if (group.callbacks.size > 0 || groups.get(delayMs) !== group) return;
        group.timer.clear();
        groups.delete(delayMs);
      },
    };
  };
}
