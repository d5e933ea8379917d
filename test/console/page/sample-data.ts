/** Sample console data for page tests and screenshots. */
import { lastRunMsOf } from '../../../lib/console/readers/run-rows.js';
import type { Cluster } from '../../../lib/console/readers/instance-lists.js';
import type {
  ConsoleSummary,
  ContendedKeyRow,
  DeadLetterRow,
  HolderRow,
  JobDetails,
  LockRow,
  MessageRow,
  QueueListRow,
  RunDetails,
  RunRow,
} from '../../../lib/console/state.js';

/** The summary of an application, and the lists behind it in display order. */
export interface Scene extends ConsoleSummary, Cluster {
  readonly jobs?: readonly JobDetails[];
  readonly queues?: readonly QueueListRow[];
}

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

/** A Monday morning. */
export const AT_MS = Date.UTC(2026, 2, 2, 9, 41, 20);

const WEB = ['shop-7d9f8-k2x4p:1~9f3c', 'shop-7d9f8-qm8vt:1~02ab', 'shop-7d9f8-zz1cd:1~7e10'] as const;
const [FIRST, SECOND, THIRD] = WEB;
const GONE = 'shop-5b6c4-h7rrw:1~c0de';

/** The runs of a job, oldest first: a letter for each, `.` done, `x` failed, `o` missed, `-` skipped, `>` running. */
function runs(job: string, story: string, everyMs: number, tookMs: number, lastMs = AT_MS): RunRow[] {
  return Array.from(story, (letter, index) => {
    const tickMs = lastMs - (story.length - 1 - index) * everyMs;
    const lengthMs = tookMs * (0.6 + ((index * 7) % 10) / 10);
    const common = { id: `${job}@${tickMs}`, job, tickMs, cause: 'cron', attempt: 1, startedMs: tickMs + 40 };
    const replica = WEB[index % WEB.length] ?? FIRST;
    const endedMs = tickMs + 40 + lengthMs;
    if (letter === '>') return { ...common, replica, outcome: 'running' };
    if (letter === 'x')
      return {
        ...common,
        replica,
        endedMs,
        outcome: 'failed',
        error: 'connect ETIMEDOUT 10.2.0.7:587',
        canRerun: true,
      };
    if (letter === 'o')
      return { ...common, replica: '', endedMs: tickMs + 40, outcome: 'missed', canRerun: true };
    if (letter === '-')
      return { ...common, replica, endedMs, outcome: 'skipped', error: 'the last run goes on' };
    return { ...common, replica, endedMs, outcome: 'done' };
  });
}

/** A job whose last tick was one period before its next. */
function jobOf(
  job: string,
  pattern: string,
  [story, everyMs, tookMs, lastMs]: readonly [string, number, number, number],
  rest: Partial<JobDetails> = {},
): JobDetails {
  const rows = runs(job, story, everyMs, tookMs, lastMs);
  const outcomes: Record<string, number> = {};
  for (const { outcome } of rows) outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
  return {
    job,
    pattern,
    zone: rest.timeZone ?? 'UTC',
    nextMs: lastMs + everyMs,
    lastRunMs: lastRunMsOf(rows) ?? lastMs,
    nextTicks: [1, 2, 3, 4, 5].map((nth) => lastMs + nth * everyMs),
    conditions: ['scheduled'],
    rules: { retry: { times: 3, backoffMs: 5 * MINUTE_MS }, overlap: 'skip', misfire: 'last' },
    instances: WEB.length,
    canTrigger: true,
    canReschedule: true,
    canDelete: rest.handler !== undefined,
    pending: [],
    history: rows.map(({ outcome, startedMs, endedMs = AT_MS }) => [outcome, endedMs - startedMs, startedMs]),
    outcomes,
    runs: { rows: rows.toReversed().slice(0, 20), count: Math.min(rows.length, 20), offset: 0 },
    ...rest,
  };
}

/** Marks the last run as the current problem. */
function withProblem(details: JobDetails, condition: 'failed' | 'missed', error: string): JobDetails {
  const problem = { ...details.runs.rows[0]!, error };
  const recorded = { ...details.runs, rows: details.runs.rows.with(0, problem) };
  return {
    ...details,
    conditions: [condition, 'scheduled'],
    runs: recorded,
    problem,
    error,
    rerun: problem.id,
  };
}

const NINE_MS = Date.UTC(2026, 2, 2, 9);
const BERLIN = { timeZone: 'Europe/Berlin' };
const nightlyOf = (story: string): JobDetails =>
  jobOf('Reports.nightly', '0 4 * * *', [story, DAY_MS, 4 * MINUTE_MS, NINE_MS - 6 * HOUR_MS], BERLIN);
const invoicesOf = (story: string): JobDetails =>
  jobOf('Invoices.send', '0 * * * *', [story, HOUR_MS, 50 * SECOND_MS, NINE_MS]);
const reportOf = (customer: number, story: string, rest: Partial<JobDetails> = {}): JobDetails =>
  jobOf(`report:${customer}`, '30 9 * * *', [story, DAY_MS, 12 * SECOND_MS, NINE_MS - 30 * MINUTE_MS], {
    handler: 'report',
    payloadVersion: '1',
    ...BERLIN,
    ...rest,
  });

const sweep = jobOf('Carts.sweep', '* * * * *', ['.'.repeat(20), MINUTE_MS, 800, AT_MS - 20 * SECOND_MS]);
const newsletter = jobOf(
  'Newsletter.weekly',
  '0 9 * * 1',
  ['.....', 7 * DAY_MS, 9 * MINUTE_MS, NINE_MS - HOUR_MS - 7 * DAY_MS],
  { ...BERLIN, conditions: ['paused'], pausedBy: 'anna', nextTicks: [] },
);
const stock = jobOf(
  'Stock.import',
  '*/5 * * * *',
  ['....-.........-....>', 5 * MINUTE_MS, 2 * MINUTE_MS, AT_MS - 80 * SECOND_MS],
  { conditions: ['running', 'scheduled'], activity: 'running' },
);
const reports = Array.from({ length: 30 }, (_, nth) =>
  reportOf(1_000 + nth, '.'.repeat(8 + ((nth * 5) % 13))),
);

const trendTo = (waiting: number, share: number): number[] =>
  Array.from({ length: 30 }, (_, nth) => Math.round(waiting * (1 - (share * (29 - nth)) / 29)));
const EMPTY = {
  waiting: 0,
  delayed: 0,
  taken: 0,
  dead: 0,
  paused: false,
  conditions: [],
  trend: trendTo(0, 0),
};

/** A healthy shop application. */
export const healthy: Scene = {
  atMs: AT_MS,
  title: 'shop · production',
  write: true,
  servers: [
    {
      node: 'redis-0:6379',
      role: 'master',
      isUp: true,
      latencyMs: 0.4,
      connections: 21,
      version: 'Redis 7.2.4',
    },
    {
      node: 'redis-1:6379',
      role: 'replica',
      isUp: true,
      latencyMs: 0.6,
      connections: 4,
      version: 'Redis 7.2.4',
    },
  ],
  replicas: WEB.map((replica, index) => ({
    replica,
    startedMs: AT_MS - 3 * DAY_MS - index * MINUTE_MS,
    heardMs: AT_MS - 900,
    version: '4.12.0',
    isAlive: true,
  })),
  alerts: [],
  runningCount: 1,
  jobTotals: { count: 35, conditions: { running: 1, paused: 1, scheduled: 34 } },
  queueTotals: { count: 3, waiting: 12, delayed: 3, taken: 5, dead: 0 },
  instanceTotals: { alive: 3, lost: 0, versions: 1, names: WEB },
  jobs: [sweep, invoicesOf('..........x.......x.'), newsletter, nightlyOf('.......'), stock, ...reports],
  leaders: [
    {
      group: 'prices',
      leader: SECOND,
      fence: '1798430451718118',
      sinceMs: AT_MS - 3 * DAY_MS,
      candidates: 3,
    },
    { group: 'outbox-relay', leader: FIRST, fence: '1077', sinceMs: AT_MS - 7 * HOUR_MS, candidates: 3 },
  ],
  shards: [
    {
      group: 'mailboxes',
      replicas: Array.from({ length: 24 }, (_, shard) => WEB[Math.floor(shard / 8)] ?? null),
    },
    { group: 'search-index', replicas: Array.from({ length: 8 }, (_, shard) => WEB[shard % 3] ?? null) },
  ],
  queues: [
    { ...EMPTY, queue: 'mail', waiting: 12, delayed: 3, taken: 4, oldestMs: AT_MS - 8 * SECOND_MS },
    { ...EMPTY, queue: 'photos', taken: 1 },
    { ...EMPTY, queue: 'refunds' },
  ],
  locks: { count: 77, waitedFor: 4, contended: 2, internal: 15, ageMs: 900 },
  problems: [],
};

const FAILED_TICK_MS = NINE_MS;
const FAILED_ID = 'Invoices.send@2026-03-02T09:00:00Z';
const retry = {
  id: `${FAILED_ID}#2`,
  tickMs: FAILED_TICK_MS,
  cause: 'retry',
  attempt: 2,
  dueMs: AT_MS + 4 * MINUTE_MS,
};

export const failedRun: RunDetails = {
  id: FAILED_ID,
  job: 'Invoices.send',
  tickMs: FAILED_TICK_MS,
  cause: 'cron',
  attempt: 1,
  replica: FIRST,
  startedMs: FAILED_TICK_MS,
  endedMs: FAILED_TICK_MS + 34 * SECOND_MS,
  outcome: 'failed',
  nextAttempt: retry.id,
  error: 'Could not send invoice 88213: connect ETIMEDOUT 10.2.0.7:587',
  stack: [
    'Error: Could not send invoice 88213',
    '    at Mailer.deliver (/app/dist/mail/mailer.js:41:13)',
    '    at async Invoices.send (/app/dist/invoices/invoices.js:27:7)',
    'Caused by: Error: connect ETIMEDOUT 10.2.0.7:587',
    '    at TCPConnectWrap.afterConnect (node:net:1611:16)',
  ].join('\n'),
  log: ['Found 212 unsent invoices', 'Sent 100 of 212', 'Sent 200 of 212'].map((message, index) => ({
    atMs: FAILED_TICK_MS + index * 2 * SECOND_MS,
    message,
  })),
  droppedLines: 0,
  pending: retry,
};

export const deadLetters: readonly DeadLetterRow[] = [
  {
    id: 'q3ZkV0x1bGFi-2f',
    key: 'customer:17',
    reason: 'rejected',
    deliveries: 5,
    diedMs: AT_MS - 2 * HOUR_MS,
    error: '552 Mailbox full',
    data: '{"template":"receipt","order":88213}',
  },
  {
    id: 'q3ZkV0x1bGFi-3a',
    reason: 'unknown template',
    deliveries: 1,
    diedMs: AT_MS - 9 * MINUTE_MS,
    data: '{"template":"reminder-v2","order":88240}',
  },
];

export const messages: readonly MessageRow[] = [88_301, 88_302, 88_303, 88_304].map((order, nth) => ({
  id: `q3ZkV0x1bGFi-4${nth}`,
  key: `customer:${17 + (nth >> 1)}`,
  deliveries: 0,
  blocked: nth % 2 === 1,
  data: JSON.stringify({ template: 'receipt', order }),
}));

const SMTP_ERROR = failedRun.error ?? '';
const REPORT_ERROR = 'The template "weekly-v2" does not exist';
const failing = withProblem(invoicesOf('..........x.......xx'), 'failed', SMTP_ERROR);
const { rerun: _rerun, ...retried } = failing;
const { canRerun: _canRerun, ...retriedRun } = failing.problem!;
const invoices: JobDetails = { ...retried, problem: retriedRun, pending: [retry], activity: 'pending' };
export const failedReport = withProblem(
  reportOf(417, '.......x..............-.........x......x', {
    override: { by: 'anna', original: { pattern: '0 8 * * 1', ...BERLIN } },
  }),
  'failed',
  REPORT_ERROR,
);
export const missedNightly = withProblem(nightlyOf('............o......o'), 'missed', 'No instance ran it.');

/** The same application with many failures. */
export const degraded: Scene = {
  ...healthy,
  servers: [
    ...healthy.servers,
    { node: 'redis-2:6379', role: 'replica', isUp: false, error: 'connect ECONNREFUSED 10.2.0.14:6379' },
  ],
  replicas: [
    ...WEB.map((replica, index) => ({
      replica,
      startedMs: AT_MS - [3 * DAY_MS, 3 * DAY_MS, 4 * MINUTE_MS][index]!,
      heardMs: AT_MS - 900,
      version: index === 2 ? '4.13.0' : '4.12.0',
      isAlive: true,
    })),
    {
      replica: GONE,
      startedMs: AT_MS - 9 * DAY_MS,
      heardMs: AT_MS - 42 * SECOND_MS,
      version: '4.12.0',
      isAlive: false,
    },
  ],
  alerts: [
    {
      kind: 'failed-jobs',
      count: 2,
      hasMore: false,
      items: [
        { name: invoices.job, atMs: NINE_MS, detail: SMTP_ERROR, isRetrying: true },
        {
          name: failedReport.job,
          atMs: NINE_MS - 30 * MINUTE_MS,
          detail: REPORT_ERROR,
          rerun: failedReport.rerun!,
        },
      ],
    },
    ...(
      [
        ['missed-runs', 1, missedNightly.job],
        ['no-leader', 1, 'exchange-rates'],
        ['unowned-shards', 2, 'mailboxes'],
        ['no-consumer', 1, 'exports'],
        ['servers-down', 1, 'redis-2:6379'],
        ['growing-queues', 1, 'mail'],
        ['dead-letters', 37, 'mail'],
        ['lost-instances', 1, GONE.split('~')[0]!],
      ] as const
    ).map(([kind, count, name]) => ({ kind, count, items: [{ name, count }], hasMore: false })),
  ],
  jobTotals: { count: 36, conditions: { failed: 2, missed: 1, running: 1, paused: 1, scheduled: 35 } },
  queueTotals: { count: 3, waiting: 1_254_330, delayed: 100_018, taken: 4, dead: 37, pausedCount: 1 },
  instanceTotals: { alive: 3, lost: 1, versions: 2, names: [...WEB, GONE] },
  jobs: [invoices, failedReport, missedNightly, sweep, newsletter, stock, ...reports],
  leaders: [...(healthy.leaders ?? []), { group: 'exchange-rates', candidates: 2 }],
  shards: [
    {
      group: 'mailboxes',
      replicas: Array.from({ length: 24 }, (_, shard) =>
        shard > 21 ? null : (WEB[Math.floor(shard / 8)] ?? null),
      ),
    },
  ],
  queues: [
    {
      ...EMPTY,
      queue: 'exports',
      waiting: 1_250_000,
      delayed: 100_000,
      oldestMs: AT_MS - 5 * HOUR_MS,
      conditions: ['no-consumer'],
      trend: trendTo(1_250_000, 0),
    },
    {
      conditions: ['growing', 'dead'],
      trend: trendTo(4_210, 0.7),
      queue: 'mail',
      waiting: 4_210,
      delayed: 18,
      taken: 4,
      dead: 37,
      oldestMs: AT_MS - 26 * MINUTE_MS,
      paused: false,
    },
    {
      conditions: ['paused'],
      trend: trendTo(120, 0),
      queue: 'photos',
      waiting: 120,
      delayed: 0,
      taken: 0,
      dead: 0,
      oldestMs: AT_MS - 3 * HOUR_MS,
      paused: true,
    },
  ],
};

const hostOf = (replica: string): string => replica.split('~')[0]!;

/** Enough locks for several pages. */
export const locks: readonly LockRow[] = [
  {
    key: 'invoice:88213',
    mode: 'exclusive',
    holders: [
      { replica: hostOf(SECOND), fence: '9041', sinceMs: AT_MS - 3 * SECOND_MS, expiresMs: AT_MS + 9_000 },
    ],
    waiting: 0,
  },
  {
    key: 'report:2026-03-02',
    mode: '2 of 4 permits',
    holders: [
      { replica: hostOf(FIRST), fence: '9001', sinceMs: AT_MS - 70 * SECOND_MS, expiresMs: AT_MS + 8_000 },
      { replica: hostOf(THIRD), fence: '9002', sinceMs: AT_MS - 61 * SECOND_MS, expiresMs: AT_MS + 7_000 },
    ],
    waiting: 0,
  },
  ...Array.from({ length: 60 }, (_, seat): LockRow => {
    const holder = WEB[(seat * 5) % 3] ?? FIRST;
    const waiting = seat === 1 ? 9 : seat === 3 ? 2 : 0;
    return {
      key: `seat:${String(seat + 1).padStart(3, '0')}`,
      mode: 'exclusive',
      holders: [
        {
          replica: hostOf(holder),
          fence: String(9_100 + seat),
          sinceMs: AT_MS - (seat + 1) * 2_300,
          expiresMs: AT_MS + 6_000,
        },
      ],
      waiting,
      ...(waiting > 0 && {
        line: Array.from({ length: waiting }, (_2, place) => hostOf(WEB[(place + seat) % 3] ?? FIRST)),
      }),
    };
  }),
];

function holderOf(replica: string, site: string, heldMs: number, rest: Partial<HolderRow> = {}): HolderRow {
  const times = { sinceMs: AT_MS - heldMs, expiresMs: AT_MS + 25 * SECOND_MS };
  return { replica: hostOf(replica), fence: String(heldMs), site, renews: true, ...times, ...rest };
}

const stuckHolder = holderOf(SECOND, 'CheckoutService.reserve', 4 * MINUTE_MS, {
  traceId: '4bf92f3577b34da6a3ce929d0e0e4736',
});
const deadlocked = [
  ['account:17', holderOf(FIRST, 'TransferService.transfer', 12 * SECOND_MS, { waitsFor: ['account:52'] })],
  ['account:52', holderOf(THIRD, 'RefundService.refund', 11 * SECOND_MS, { waitsFor: ['account:17'] })],
] as const;

/** A stuck lock and a deadlock. */
export const blockedLocks: readonly LockRow[] = [
  ...deadlocked.map(([key, holder]): LockRow => ({
    key,
    mode: 'exclusive',
    holders: [holder],
    waiting: 1,
    problem: 'deadlock',
  })),
  {
    key: 'inventory:42',
    mode: 'exclusive',
    holders: [stuckHolder],
    waiting: 100,
    line: [hostOf(FIRST), hostOf(THIRD)],
    problem: 'stuck',
  },
];

/** The locks of a healthy application. */
export const heldLocks: readonly LockRow[] = (
  [
    ['seat:a7', FIRST, 'BookingService.book', 1, [SECOND, THIRD]],
    ['account:17', THIRD, 'TransferService.transfer', 2, [FIRST]],
    ['export:2026-03', SECOND, 'ExportService.write', 95, []],
  ] as const
).map(([key, holder, site, heldS, waiters]) => ({
  key,
  mode: 'exclusive',
  holders: [holderOf(holder, site, heldS * SECOND_MS)],
  waiting: waiters.length,
  line: waiters.map(hostOf),
}));

/** The healthy application with {@link heldLocks}. */
export const holding: Scene = {
  ...healthy,
  locks: { count: 18, waitedFor: 4, contended: 2, internal: 15, ageMs: 900 },
};

export const contendedKeys: readonly ContendedKeyRow[] = (
  [
    ['inventory:42', 1_840, 1_712, 9_800],
    ['account:17', 12, 1, 2_400],
    ['cart:auth0|12345', 310, 0, 35],
  ] as const
).map(([key, waits, timeouts, averageMs]) => ({
  key,
  name: key,
  waits,
  timeouts,
  totalWaitMs: waits * averageMs,
  maxWaitMs: Math.min(10 * SECOND_MS, 6 * averageMs),
}));

/** The healthy application with {@link blockedLocks}. */
export const blocked: Scene = {
  ...healthy,
  locks: { count: 18, waitedFor: 5, contended: 3, internal: 15, ageMs: 900 },
  alerts: [
    {
      kind: 'deadlocks',
      count: 1,
      hasMore: false,
      items: deadlocked.map(([key, holder]) => ({ name: key, lock: { key, holder } })),
    },
    {
      kind: 'stuck-locks',
      count: 1,
      hasMore: false,
      items: [
        {
          name: 'inventory:42',
          count: 100,
          detail: '1712 calls have timed out behind this holder.',
          lock: { key: 'inventory:42', holder: stuckHolder },
        },
      ],
    },
  ],
};
