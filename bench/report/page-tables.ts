import { WITH_REPLICA } from '../libraries/library.js';

type Column = readonly [heading: string, scenario: string, column: string];

/** A summary of several scenarios, with one row per entry. */
export interface PageTable {
  readonly heading: string;
  readonly columns: readonly [Column, ...Column[]];
  /** Default: the entries of the first column's scenario. */
  readonly entries?: readonly string[];
  /** Whether the rounds vary so much that only the leading digits of a figure mean anything. */
  readonly isRounded?: boolean;
}

/** The tables of the pages, by name. */
export const PAGE_TABLES: Readonly<Record<string, PageTable>> = {
  readme: {
    heading: 'Library',
    columns: [
      ['Free keys, requests/s', 'route-free', 'requests/s'],
      ['Busy keys, requests/s', 'route-busy', 'requests/s'],
      ['Busy keys, p99 ms', 'route-busy', 'p99 ms'],
      ['64 callers, locks/s', 'callers', 'locks/s'],
    ],
    entries: ['interlock', WITH_REPLICA, 'murlock', 'nest-redlock', 'redis-semaphore', 'redlock', 'verrou'],
    isRounded: true,
  },
  routes: {
    heading: 'Library',
    columns: [
      ['Free keys, requests/s', 'route-free', 'requests/s'],
      ['× better peer', 'route-free', '× better peer'],
      ['Busy keys, requests/s', 'route-busy', 'requests/s'],
      ['p99, ms', 'route-busy', 'p99 ms'],
    ],
    isRounded: true,
  },
  redis: {
    heading: 'Library',
    columns: [
      ['Locks/s, 64 callers', 'callers', 'locks/s'],
      ['Cycle, µs', 'sequential', 'µs/cycle'],
      ['Handoff p50, ms', 'hand-off-across', 'p50 ms'],
      ['p99, ms', 'hand-off-across', 'p99 ms'],
    ],
  },
  sql: {
    heading: 'Locks/s',
    columns: [
      ['PostgreSQL, 200 callers', 'durable-postgres', 'locks/s'],
      ['1 caller', 'durable-postgres', 'locks/s, 1 caller'],
      ['MariaDB, 200 callers', 'durable-mariadb', 'locks/s'],
    ],
  },
  cost: {
    heading: 'Operation',
    columns: [
      ['Redis, µs', 'cost', 'server CPU µs'],
      ['PostgreSQL, µs', 'postgres-cost', 'server CPU µs'],
    ],
  },
  idle: { heading: 'Application', columns: [['Requests a minute', 'idle', 'requests a minute']] },
};
