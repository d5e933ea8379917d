type Column = readonly [heading: string, scenario: string, column: string];

/** A summary of several scenarios, with one row per entry of the first column's scenario. */
export interface PageTable {
  readonly heading: string;
  readonly columns: readonly [Column, ...Column[]];
  /** Display names of entries. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Whether the rounds vary so much that only the leading digits of a figure mean anything. */
  readonly isRounded?: boolean;
}

function latency(sequential: string, handoff: string): PageTable['columns'] {
  return [
    ['Cycle, µs', sequential, 'µs/cycle'],
    ['Handoff p50, ms', handoff, 'p50 ms'],
    ['Handoff p99, ms', handoff, 'p99 ms'],
  ];
}

function backend(heading: string, prefix: string): PageTable {
  return {
    heading,
    columns: [
      ...latency(`${prefix}-sequential`, `${prefix}-hand-off`),
      ['Drain', `${prefix}-herd`, '× ideal'],
    ],
  };
}

function durable(heading: string, scenario: string): PageTable {
  return {
    heading,
    columns: [
      ['Locks/s, 200 callers', scenario, 'locks/s'],
      ['× bare', scenario, '× bare'],
      ['Locks/s, 1 caller', scenario, 'locks/s, 1 caller'],
    ],
  };
}

function contended(heading: string, scenario: string): PageTable {
  return {
    heading,
    columns: [
      ['Locks/s: 40 callers, 20 keys', scenario, 'locks/s, 20 keys'],
      ['200, 200', scenario, 'locks/s, 200 keys'],
      ['200, 2,000', scenario, 'locks/s, 2000 keys'],
      ['p99 wait, ms: 200, 200', scenario, 'p99 wait, ms, 200 keys'],
    ],
  };
}

/** The tables of the generated pages, by their marker in the templates. */
export const PAGE_TABLES: Readonly<Record<string, PageTable>> = {
  routes: {
    heading: 'Library',
    columns: [
      ['Free keys, requests/s', 'route-free', 'requests/s'],
      ['× better peer', 'route-free', '× better peer'],
      ['Busy keys, requests/s', 'route-busy', 'requests/s'],
      ['× better peer', 'route-busy', '× better peer'],
      ['p99, ms', 'route-busy', 'p99 ms'],
    ],
    isRounded: true,
  },
  redis: {
    heading: 'Library',
    columns: [
      ...latency('sequential', 'hand-off-across'),
      ['Cycles/ms, 64 keys', 'callers', 'cycles/ms'],
      ['First lock, ms', 'start', 'ms'],
    ],
  },
  contention: {
    heading: 'Library',
    columns: [
      ['Drain', 'herd-200', '× ideal'],
      ['Requests per lock', 'herd-200', 'calls/acquisition'],
      ['Out of order, %', 'herd-200', 'out of order, %'],
      ['Locks/s, 8 processes', 'fairness', 'all, a second'],
      ['Renewal requests, 10,000 leases', 'renewal-10000', 'calls/tick'],
    ],
  },
  'hot-key': {
    heading: 'Library',
    columns: [
      ['Locks/s', 'hot-key-across', 'turns a second'],
      ['Longest wait, ms', 'hot-key-across', 'longest wait, ms'],
    ],
    labels: {
      'interlock, turns': "interlock, `localHandoff: '5ms'`",
      'bare, asks every 10 ms': 'bare, 10 ms polling',
    },
  },
  'durable-postgres': durable('PostgreSQL', 'durable-postgres'),
  'durable-mariadb': durable('MariaDB', 'durable-mariadb'),
  'durable-postgres-contended': contended('PostgreSQL', 'durable-postgres-contended'),
  'durable-mariadb-contended': contended('MariaDB', 'durable-mariadb-contended'),
  'durable-redis': durable('Redis', 'durable-redis'),
  'durable-queue': {
    heading: 'Library',
    columns: [
      ['Push/s', 'durable-queue', 'push'],
      ['Bulk push/s', 'durable-queue', 'bulk push'],
      ['Consume/s', 'durable-queue', 'consume'],
    ],
  },
  redlock: backend('Library', 'quorum'),
  postgres: backend('PostgreSQL', 'postgres'),
  mariadb: backend('MariaDB', 'mariadb'),
  zookeeper: { heading: 'ZooKeeper', columns: latency('zookeeper-sequential', 'zookeeper-hand-off') },
  etcd: backend('etcd', 'etcd'),
  mongodb: {
    heading: 'Library',
    columns: [
      ['Cycle, µs', 'mongodb-sequential', 'µs/cycle'],
      ['× bare', 'mongodb-sequential', '× bare'],
      ['Locks/s, 200 callers', 'mongodb-callers', 'locks/s'],
      ['× bare', 'mongodb-callers', '× bare'],
      ['Locks/s, 1 caller', 'mongodb-callers', 'locks/s, 1 caller'],
    ],
  },
  'mongodb-contention': {
    heading: 'Library',
    columns: [
      ['Handoff p50, ms', 'mongodb-hand-off', 'p50 ms'],
      ['Handoff p99, ms', 'mongodb-hand-off', 'p99 ms'],
      ['Drain', 'mongodb-herd', '× ideal'],
    ],
  },
  'mongodb-counter': {
    heading: 'Counter',
    columns: [
      ['Adds/s', 'mongodb-counter', 'adds/s'],
      ['× `$inc`', 'mongodb-counter', '× $inc'],
    ],
    labels: { $inc: '`$inc`' },
  },
  'read-write': {
    heading: '500 readers',
    columns: [
      ['All finished, ms', 'read-write', 'ms'],
      ['× free key', 'read-write', '× free key'],
    ],
  },
  'shared-key': {
    heading: 'Redis',
    columns: [
      ['Locks/s', 'shared-key', 'locks/s'],
      ['× redis-semaphore', 'shared-key', '× redis-semaphore, semaphore'],
    ],
    labels: { 'interlock, semaphore': 'interlock', 'redis-semaphore, semaphore': 'redis-semaphore' },
  },
  'durable-postgres-shared-key': {
    heading: 'PostgreSQL',
    columns: [
      ['Locks/s', 'durable-postgres-shared-key', 'locks/s'],
      ['× advisory locks', 'durable-postgres-shared-key', '× pg_advisory_lock_shared'],
    ],
  },
  'schedules-idle': {
    heading: 'Library',
    columns: [
      ['Startup, ms, 100', 'schedules-idle', 'startup, ms, 100'],
      ['100,000', 'schedules-idle', 'startup, ms, 100,000'],
      ['Heap, MB, 100', 'schedules-idle', 'heap, MB, 100'],
      ['100,000', 'schedules-idle', 'heap, MB, 100,000'],
      ['Requests a minute, 100', 'schedules-idle', 'requests a minute, 100'],
      ['100,000', 'schedules-idle', 'requests a minute, 100,000'],
    ],
  },
  'schedules-due': {
    heading: 'Library',
    columns: [
      ['Start delay p50, ms', 'schedules-delay', 'p50 ms'],
      ['Longest, ms', 'schedules-delay', 'max'],
      ['10,000 due together, ms', 'schedules-burst', 'ms'],
    ],
  },
  queues: {
    heading: 'Library',
    columns: [
      ['Push/s, serial', 'queue-push', '1 at once'],
      ['Push/s, 100 concurrent', 'queue-push', '100 at once'],
      ['Consume/s, serial', 'queue-work', '1 at once'],
      ['Consume/s, 100 concurrent', 'queue-work', '100 at once'],
      ['Delivery p50, ms', 'queue-wake-up', 'p50 ms'],
    ],
  },
};
