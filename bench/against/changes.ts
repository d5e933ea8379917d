import type { Column, Measurement } from '../disciplines/discipline.js';
import { median } from '../stats.js';

/** Of one entry, turn by turn. */
export interface Pairs {
  readonly before: readonly Measurement[];
  readonly now: readonly Measurement[];
}

/** What became of one figure. */
export interface Change {
  readonly column: Column;
  readonly before: number;
  readonly now: number;
  /** The median of the ratios of the turns, and where it lies; the ends are NaN with fewer than six turns. */
  readonly times: number;
  readonly range: readonly [number, number];
}

/** They tell how far turns were apart, and nothing of a single one. */
const SPREAD = new Set(['min', 'max']);
/** That the true median is below the range; as much again that it is above. */
const RISK = 0.025;

/** Without the figures that need another entry. */
export function changesOf(columns: readonly Column[], entry: string, { before, now }: Pairs): Change[] {
  return columns.flatMap((column) => {
    const figureOf = (turns: readonly Measurement[]): number =>
      column.figure(entry, new Map([[entry, turns]]));
    if (SPREAD.has(column.title) || Number.isNaN(figureOf(now))) return [];
    const ratios = now.map((turn, nth) => {
      const [is, was] = [figureOf([turn]), figureOf(before.slice(nth, nth + 1))];
      return is === was ? 1 : is / was;
    });
    return {
      column,
      before: figureOf(before),
      now: figureOf(now),
      times: median(ratios),
      range: rangeOf(ratios),
    };
  });
}

/** By the sign test, which assumes no distribution: a turn in which the machine stood still counts like any other. */
function rangeOf(values: readonly number[]): readonly [number, number] {
  const sorted = values.toSorted((a, b) => a - b);
  const { length } = sorted;
  let rank = 0;
  let logOfChance = -length * Math.LN2;
  for (let risk = Math.exp(logOfChance); risk <= RISK; risk += Math.exp(logOfChance)) {
    logOfChance += Math.log((length - rank) / (rank + 1));
    rank++;
  }
  return [sorted[rank - 1] ?? NaN, sorted[length - rank] ?? NaN];
}
