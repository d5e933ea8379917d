import { evictOldest } from '../../common/collections/evict-oldest.js';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const MAX_CACHED_DAYS = 400;

/** A change of a zone's UTC offset. Without one, `atMs` is infinite and both offsets are equal. */
export interface OffsetChange {
  /** The first instant with the new offset, in Unix ms. */
  readonly atMs: number;
  readonly beforeMs: number;
  readonly afterMs: number;
}

/** Finds the daylight saving changes of one time zone. Results are cached by day, because `Intl` is slow. */
export class ZoneOffsets {
  private readonly days = new Map<number, OffsetChange>();

  /** @param offsetMinutes returns the UTC offset at an instant */
  constructor(private readonly offsetMinutes: (atMs: number) => number) {}

  /** Returns the change within a day of a time, which may therefore be an instant or a local time. */
  around(ms: number): OffsetChange {
    const day = Math.floor(ms / DAY_MS);
    let change = this.days.get(day);
    if (!change) {
      change = this.between((day - 1) * DAY_MS, (day + 2) * DAY_MS);
      this.days.set(day, change);
      evictOldest(this.days, MAX_CACHED_DAYS);
    }
    return change;
  }

  private between(fromMs: number, toMs: number): OffsetChange {
    const before = this.offsetMinutes(fromMs);
    const after = this.offsetMinutes(toMs);
    const offsets = { beforeMs: before * MINUTE_MS, afterMs: after * MINUTE_MS };
    if (before === after) return { atMs: Infinity, ...offsets };
    let [low, high] = [fromMs / MINUTE_MS, toMs / MINUTE_MS];
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if (this.offsetMinutes(middle * MINUTE_MS) === before) low = middle;
      else high = middle;
    }
    return { atMs: high * MINUTE_MS, ...offsets };
  }
}

/** @throws RangeError if the name is not an IANA time zone */
export function offsetsOfZone(timeZone: string): ZoneOffsets {
  const format = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
  return new ZoneOffsets((atMs) => {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(format.format(atMs)) ?? [];
    return (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
  });
}
