/** Builds synthetic series. Times are minutes. */
import type { Samples } from '../support/servers/promtool.js';

/** A counter with one event at each of the minutes. */
export const eventsAt =
  (...minutes: number[]): Samples =>
  (minute) =>
    minutes.filter((at) => at <= minute).length;

export const every = (step: number, from: number, to: number): number[] =>
  Array.from({ length: Math.floor((to - from) / step) + 1 }, (_, index) => from + index * step);

/** One value or series from a minute to another, and another one at all other times. */
export const during =
  (
    from: number,
    to: number,
    inside: Samples | number | undefined,
    outside: Samples | number | undefined,
  ): Samples =>
  (minute) => {
    const value = from <= minute && minute < to ? inside : outside;
    return typeof value === 'function' ? value(minute) : value;
  };

export const withGap = (from: number, to: number, samples: Samples): Samples =>
  during(from, to, undefined, samples);
export const only = (from: number, to: number, samples: Samples | number): Samples =>
  during(from, to, samples, undefined);
