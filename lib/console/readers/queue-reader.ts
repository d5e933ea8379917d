/** Reads queue statistics for the console. */
import type { ServerAccess } from '../../core/server-access.js';
import type { QueueService } from '../../queues/queue.service.js';
import { KINDS } from '../../queues/queue-runtime.js';
import type { Clock } from '../../common/clock.js';
import { ScanThrottle } from './scan-throttle.js';
import type { QueueRow } from '../state.js';

type Counts = Awaited<ReturnType<QueueService['inspect']>>;

const MAX_QUEUES = 100;
/** Queue names rarely change between deployments. */
const NAMES_TTL_MS = 30_000;
const CONCURRENCY = 10;

/** Scans for queue names occasionally, and reads their counts at every poll. */
export class QueueReader {
  private names: readonly string[] = [];
  private scannedAtMs = -Infinity;
  private counts: readonly (readonly [string, Counts])[] = [];
  private readonly throttle: ScanThrottle;

  constructor(
    private readonly access: ServerAccess,
    private readonly queues: QueueService,
    private readonly clock: Clock,
  ) {
    this.throttle = new ScanThrottle(clock);
  }

  get problem(): string | undefined {
    return this.names.length > MAX_QUEUES
      ? `There are ${this.names.length} queues; the first ${MAX_QUEUES} are shown.`
      : undefined;
  }

  get isDue(): boolean {
    return this.clock.now() - this.scannedAtMs >= Math.max(NAMES_TTL_MS, this.throttle.intervalMs);
  }

  /** Scans for queue names. */
  async refresh(signal: AbortSignal): Promise<void> {
    if (!KINDS.some((kind) => kind === this.access.kind)) return;
    const found = new Set<string>();
    const startMs = this.clock.now();
    const isComplete = await this.throttle.scan(this.queues.names(), signal, (page) => {
      for (const name of page) found.add(name);
    });
    if (!isComplete) return;
    this.names = [...found].sort();
    this.scannedAtMs = startMs;
  }

  async poll(): Promise<number> {
    const names = this.names.slice(0, MAX_QUEUES);
    const counts: (readonly [string, Counts])[] = [];
    for (let at = 0; at < names.length; at += CONCURRENCY) {
      const batch = names.slice(at, at + CONCURRENCY);
      counts.push(
        ...(await Promise.all(batch.map(async (name) => [name, await this.queues.inspect(name)] as const))),
      );
    }
    this.counts = counts;
    return names.length;
  }

  rows(nowMs: number): { readonly queues?: readonly QueueRow[] } {
    const queues = this.counts.map(([queue, counts]): QueueRow => {
      const { waiting, delayed, inFlight, dead, paused, oldestAgeMs } = counts;
      const oldest = oldestAgeMs === undefined ? {} : { oldestMs: Math.round(nowMs - oldestAgeMs) };
      return { queue, waiting, delayed, taken: inFlight, dead, paused, ...oldest };
    });
    return queues.length > 0 ? { queues } : {};
  }
}
