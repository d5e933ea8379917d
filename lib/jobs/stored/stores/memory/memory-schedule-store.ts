import type { MemoryLink } from '../../../../spi/server-link.js';
import { wallNowMs } from '../../../wall-clock.js';
import type {
  DueRows,
  ScheduleChange,
  ScheduleFilter,
  ScheduleNotifications,
  SchedulePage,
  ScheduleRow,
  ScheduleRows,
  ScheduleStore,
} from '../../schedule-store.js';

interface Schedules {
  readonly rows: Map<string, ScheduleRow>;
  /** The rows of each handler that have a due time, latest first, so that the due ones leave from the end. */
  readonly indexes: Map<string, ScheduleRow[]>;
  readonly listeners: Map<string, () => void>;
  addresses: number;
}

/** Stores the rows in memory, shared by all clients of one memory server. */
export class MemoryScheduleStore implements ScheduleStore {
  readonly notifications: ScheduleNotifications;
  private readonly data: Schedules;
  private readonly sinceMs: number;

  constructor(
    private readonly link: MemoryLink,
    prefix: string,
  ) {
    // the wall time at the server clock's origin, as for the job logs
    this.sinceMs = link.part('epoch', () => ({ ms: wallNowMs() - link.clock.now() })).ms;
    const data = link.part<Schedules>(`schedules:1:${prefix}`, () => ({
      rows: new Map(),
      indexes: new Map(),
      listeners: new Map(),
      addresses: 0,
    }));
    this.data = data;
    this.notifications = {
      listen: (wake) => {
        const address = String(++data.addresses);
        const { listeners } = data;
        listeners.set(address, wake);
        return { address, close: () => void listeners.delete(address) };
      },
      notify: async (addresses) => {
        for (const address of addresses) data.listeners.get(address)?.();
      },
    };
  }

  async read(names: readonly string[]): Promise<ScheduleRows> {
    return { nowMs: this.nowMs, rows: names.flatMap((name) => this.data.rows.get(name) ?? []) };
  }

  async write(changes: readonly ScheduleChange[]): Promise<readonly boolean[]> {
    const { rows } = this.data;
    return changes.map(({ name, expected, row }) => {
      const before = rows.get(name);
      if (before?.version !== expected) return before?.version === row?.version;
      if (before?.dueMs !== undefined)
        this.indexOf(before).splice(positionOf(this.indexOf(before), before), 1);
      if (row?.dueMs !== undefined) this.indexOf(row).splice(positionOf(this.indexOf(row), row), 0, row);
      if (row) rows.set(name, row);
      else rows.delete(name);
      return true;
    });
  }

  async due(handler: string, limit: number, offset: number): Promise<DueRows> {
    const { nowMs } = this;
    const index = this.indexOf({ handler });
    const firstDue = firstDueBy(index, nowMs);
    const end = Math.max(firstDue, index.length - offset);
    return {
      nowMs,
      rows: index.slice(Math.max(firstDue, end - limit), end).reverse(),
      nextMs: index[firstDue - 1]?.dueMs,
    };
  }

  async overdue(exceptHandlers: readonly string[], ageMs: number, limit: number): Promise<ScheduleRows> {
    const { nowMs } = this;
    const rows = [...this.data.indexes].flatMap(([handler, index]) => {
      if (exceptHandlers.includes(handler)) return [];
      // a due time of 0 marks a row that has already been reported
      return index.slice(firstDueBy(index, nowMs - ageMs), firstDueBy(index, 0)).slice(-limit);
    });
    return { nowMs, rows: rows.slice(0, limit) };
  }

  async list({ prefix, handler, states, after = '', limit }: ScheduleFilter): Promise<SchedulePage> {
    const matches = [...this.data.rows.values()]
      .filter((row) => row.name.startsWith(prefix) && row.name > after)
      .filter((row) => row.handler === (handler ?? row.handler) && states.includes(row.state))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    const rows = matches.slice(0, limit);
    return { rows, next: matches.length > limit ? rows.at(-1)?.name : undefined };
  }

  private get nowMs(): number {
    return Math.floor(this.sinceMs + this.link.clock.now());
  }

  private indexOf({ handler }: Pick<ScheduleRow, 'handler'>): ScheduleRow[] {
    const { indexes } = this.data;
    return indexes.getOrInsertComputed(handler, () => []);
  }
}

/** Returns the position from which the rows of an index are due at a time. */
function firstDueBy(index: readonly ScheduleRow[], atMs: number): number {
  // due times are integers, and the empty name sorts after all rows of the next millisecond
  return positionOf(index, { dueMs: atMs + 1, name: '' });
}

/** Returns where a row is, or belongs, in an index. */
function positionOf(
  index: readonly ScheduleRow[],
  { dueMs = 0, name }: Pick<ScheduleRow, 'dueMs' | 'name'>,
): number {
  let [low, high] = [0, index.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const { dueMs: otherMs = 0, name: other = '' } = index[middle] ?? {};
    if (otherMs > dueMs || (otherMs === dueMs && other > name)) low = middle + 1;
    else high = middle;
  }
  return low;
}
