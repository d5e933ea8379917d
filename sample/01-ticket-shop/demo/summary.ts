import type { Outcome } from './buyers.js';
import { handoffsOf, type Acquisition } from './handoffs.js';
import type { GuardedSeatStore } from '../shop/seat-store.js';
import { ROWS } from './venue.js';

const ZERO_COUNTS: Readonly<Record<Outcome, number>> = {
  sold: 0,
  soldOut: 0,
  busy: 0,
  declined: 0,
  unavailable: 0,
};

const COLUMNS: readonly { readonly title: string; readonly of: Outcome }[] = [
  { title: 'sold', of: 'sold' },
  { title: 'sold out', of: 'soldOut' },
  { title: 'busy', of: 'busy' },
  { title: 'declined', of: 'declined' },
];

export function heading(title: string): string {
  return title.padEnd(37) + COLUMNS.map((column) => column.title.padStart(10)).join('');
}

/** Counts responses and formats the report. */
export class Summary {
  private readonly total = { ...ZERO_COUNTS };
  private currentRow = { ...ZERO_COUNTS };
  private readonly startedAtMs = performance.now();
  private endedAtMs = this.startedAtMs;

  constructor(private readonly store: GuardedSeatStore) {}

  count(outcome: Outcome): void {
    this.total[outcome]++;
    this.currentRow[outcome]++;
    this.endedAtMs = performance.now();
  }

  openRow(): void {
    this.currentRow = { ...ZERO_COUNTS };
  }

  /** Formats a row's sales per seat and its response counts, aligned with `heading`. */
  row(index: number): string {
    const seats = (ROWS[index] ?? []).map((seat) => `${seat} ${this.store.timesSold(seat)}×`.padEnd(7));
    return `  ${seats.join('')}${COLUMNS.map(({ of }) => `${this.currentRow[of]}`.padStart(10)).join('')}`;
  }

  /** Formats the totals, with lock statistics from the replicas' event logs. */
  lines(acquisitions: readonly Acquisition[]): string[] {
    const { soldOut, busy, declined, unavailable } = this.total;
    const seats = ROWS.flat();
    const once = seats.filter((seat) => this.store.timesSold(seat) === 1).length;
    const requests = Object.values(this.total).reduce((sum, count) => sum + count, 0);
    const ms = this.endedAtMs - this.startedAtMs;
    const lines = [
      ['sold exactly once', `${once} of ${seats.length} seats`],
      ['rejected', `${soldOut} sold out (410), ${busy} busy (409), ${declined} declined (402)`],
      ...(unavailable > 0 ? [['', `${unavailable} lock server timeouts (503)`]] : []),
      ['throughput', `${requests} requests in ${(ms / 1_000).toFixed(1)} s`],
    ];
    if (acquisitions.length > 0) {
      const waits = acquisitions.map(({ waitedMs }) => waitedMs);
      const { count, crossReplica, gapsMs } = handoffsOf(acquisitions, this.store.accesses);
      lines.push(
        ['lock wait time', `p50 ${shortMs(quantile(waits, 0.5))}, p99 ${shortMs(quantile(waits, 0.99))}`],
        ['handoffs', `${count}, ${crossReplica} of them to another replica`],
        [
          '',
          `p50 ${shortMs(quantile(gapsMs, 0.5))} from one holder's last store access to the next one's first`,
        ],
      );
    }
    return lines.map(([title = '', text = '']) => `  ${title.padEnd(20)}${text}`);
  }

  /** Returns a message for each failed check. */
  problems(): string[] {
    const twice = ROWS.flat().filter((seat) => this.store.timesSold(seat) > 1);
    const unsold = ROWS.flat().filter((seat) => this.store.timesSold(seat) === 0);
    return [
      ...(twice.length > 0 ? [`${twice.length} seats were sold more than once: ${twice.join(', ')}`] : []),
      ...(unsold.length > 0 ? [`${unsold.length} seats were not sold: ${unsold.join(', ')}`] : []),
    ];
  }
}

function quantile(values: readonly number[], part: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.floor(sorted.length * part)] ?? 0;
}

const shortMs = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
