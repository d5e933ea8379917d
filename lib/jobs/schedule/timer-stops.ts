import { evictOldest } from '../../common/collections/evict-oldest.js';
import { isStillStopped, type TimerStop } from '../definitions/timer-stop.js';
import { wallNowMs } from '../wall-clock.js';

/** Ticks are audited within a minute, so only recent stops matter. An application may create timers without end. */
const MAX_STOPS = 100;
const MAX_TIMERS = 1_000;

/** Remembers when the scheduler's timers were stopped, by name, so that their ticks of that time are not owed. */
export class TimerStops {
  private readonly stops = new Map<string | undefined, readonly TimerStop[]>();

  /** Oldest first. */
  of(name: string | undefined): readonly TimerStop[] {
    return this.stops.get(name) ?? [];
  }

  onStopped(name: string): void {
    const stops = this.of(name);
    if (isStillStopped(stops)) return;
    this.stops.delete(name);
    this.stops.set(name, [...stops, { fromMs: wallNowMs() }].slice(-MAX_STOPS));
    evictOldest(this.stops, MAX_TIMERS);
  }

  onStarted(name: string): void {
    const stops = this.of(name);
    if (!isStillStopped(stops)) return;
    this.stops.set(
      name,
      stops.map(({ fromMs, toMs = wallNowMs() }) => ({ fromMs, toMs })),
    );
  }
}
