/** Reads queue statistics for the console. */
import type { ServerAccess } from '../../core/server/server-access.js';
import { HandlerTimeouts } from '../../queues/consume/handler-timeouts.js';
import type { QueueService } from '../../queues/queue.service.js';
import { KINDS } from '../../queues/queue-runtime.js';
import { chunksOf } from '../../common/collections/chunks.js';
import type { Clock } from '../../common/time/clock.js';
import { fitted, pageOf, searched, type ListQuery } from './list-page.js';
import { QUEUE_CONDITIONS, QueueHistory } from './queue-health.js';
import { ScanThrottle } from './scan-throttle.js';
import type { ConsoleState, ListPage, QueueCondition, QueueListRow, QueueTotals } from '../state.js';

const MAX_QUEUES = 1_000;
/** More queues take turns. */
const QUEUES_PER_POLL = 100;
/** Queue names rarely change between deployments. */
const NAMES_TTL_MS = 30_000;
const CONCURRENCY = 10;
/** The queues whose messages one poll reads. More take turns. */
const INSPECTIONS_PER_POLL = 3;

/** Scans for queue names occasionally, and reads their counts at every poll. */
export class QueueReader {
  private names: readonly string[] = [];
  private total = 0;
  private scannedAtMs = -Infinity;
  private readonly histories = new Map<string, QueueHistory>();
  private readonly throttle: ScanThrottle;
  private readonly timeouts: HandlerTimeouts;

  constructor(
    private readonly access: ServerAccess,
    private readonly queues: QueueService,
    private readonly clock: Clock,
  ) {
    this.throttle = new ScanThrottle(clock);
    this.timeouts = new HandlerTimeouts(access, clock);
  }

  get problem(): string | undefined {
    return this.total > MAX_QUEUES
      ? `There are ${this.total} queues; the first ${MAX_QUEUES} are monitored.`
      : undefined;
  }

  get isDue(): boolean {
    return this.clock.now() - this.scannedAtMs >= Math.max(NAMES_TTL_MS, this.throttle.intervalMs);
  }

  get isCounting(): boolean {
    return this.scannedAtMs === -Infinity || this.names.some((name) => !this.histories.has(name));
  }

  get totals(): QueueTotals {
    const totals = { count: this.total, waiting: 0, delayed: 0, taken: 0, dead: 0 };
    for (const { latest } of this.histories.values()) {
      totals.waiting += latest.waiting;
      totals.delayed += latest.delayed;
      totals.taken += latest.inFlight;
      totals.dead += latest.dead;
    }
    const pausedCount = [...this.histories.values()].filter(({ latest }) => latest.paused).length;
    return { ...totals, ...(pausedCount > 0 && { pausedCount }) };
  }

  /** Scans for queue names. */
  async refresh(signal: AbortSignal): Promise<void> {
    const found = new Set<string>();
    const startMs = this.clock.now();
    const add = (page: readonly string[]): void => {
      for (const name of page) found.add(name);
    };
    const isSupported = KINDS.some((kind) => kind === this.access.kind);
    if (isSupported && !(await this.throttle.scan(this.queues.names(), signal, add))) return;
    this.names = [...found].sort().slice(0, MAX_QUEUES);
    this.total = found.size;
    this.scannedAtMs = startMs;
  }

  /** Reads the queues whose counts are oldest. */
  async poll(): Promise<number> {
    const { histories } = this;
    const known = new Set(this.names);
    for (const name of histories.keys()) if (!known.has(name)) histories.delete(name);
    const readAtMs = (name: string): number => histories.get(name)?.latest.atMs ?? Number.MIN_SAFE_INTEGER;
    const names = this.names.toSorted((a, b) => readAtMs(a) - readAtMs(b)).slice(0, QUEUES_PER_POLL);
    for (const batch of chunksOf(names, CONCURRENCY)) await Promise.all(batch.map((name) => this.read(name)));
    return names.length + (await this.inspectMessages());
  }

  async read(queue: string): Promise<void> {
    const sample = { ...(await this.queues.inspect(queue)), atMs: this.clock.now() };
    const history = this.histories.get(queue);
    if (history) history.add(sample);
    else if (this.names.includes(queue)) this.histories.set(queue, new QueueHistory(sample));
  }

  /** Ends the warning about a message that has been rejected, which the next inspection would do only later. */
  forgetStuck(queue: string, id: string): void {
    const detector = this.histories.get(queue)?.detector;
    if (detector?.finding?.id === id) detector.finding = undefined;
  }

  /** By name. */
  rows(nowMs: number): readonly QueueListRow[] {
    return this.names.flatMap((queue) => this.rowOf(queue, nowMs) ?? []);
  }

  page({ search, condition, offset }: ListQuery<QueueCondition>, nowMs: number): ListPage<QueueListRow> {
    const rows = this.rows(nowMs).filter(({ conditions }) => !condition || conditions.includes(condition));
    const rankOf = ({ conditions: [worst = 'paused'] }: QueueListRow): number =>
      QUEUE_CONDITIONS.indexOf(worst);
    return fitted(
      pageOf(
        searched(rows, search, ({ queue }) => queue, rankOf),
        offset,
      ),
      (row) => row,
    );
  }

  lists(nowMs: number): Pick<ConsoleState, 'queues'> {
    const queues = this.rows(nowMs).map(
      ({ conditions: _conditions, trend: _trend, countedMs: _countedMs, stuck: _stuck, ...row }) => row,
    );
    return queues.length > 0 ? { queues } : {};
  }

  /** @returns the number of server commands used */
  private async inspectMessages(): Promise<number> {
    const due = [...this.histories]
      .filter(([, { detector }]) => detector.isDue)
      .sort(([, a], [, b]) => a.detector.rank - b.detector.rank)
      .slice(0, INSPECTIONS_PER_POLL);
    const reads = await Promise.all(
      due.map(([queue, { detector }]) => detector.inspect(this.queues, this.timeouts, queue)),
    );
    return reads.reduce((sum, count) => sum + count, 0);
  }

  rowOf(queue: string, nowMs: number): QueueListRow | undefined {
    const history = this.histories.get(queue);
    if (!history) return undefined;
    const { conditions, trend, latest } = history;
    const { waiting, delayed, inFlight, dead, paused, oldestAgeMs, atMs } = latest;
    const countedMs = Math.round(nowMs - (this.clock.now() - atMs));
    const oldest = oldestAgeMs !== undefined && { oldestMs: Math.round(countedMs - oldestAgeMs) };
    const row = { queue, waiting, delayed, taken: inFlight, dead, paused, ...oldest };
    const finding = conditions.includes('stuck') ? history.detector.finding : undefined;
    const sinceMs =
      finding?.sinceMs === undefined ? undefined : Math.round(countedMs - atMs + finding.sinceMs);
    const stuck = finding && { ...finding, ...(sinceMs !== undefined && { sinceMs }) };
    return { ...row, conditions, trend, countedMs, ...(stuck && { stuck }) };
  }
}
