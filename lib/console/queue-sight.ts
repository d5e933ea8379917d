import type { ServerAccess } from '../core/server-access.js';
import type { QueueService } from '../queues/queue.service.js';
import { KINDS } from '../queues/queue-runtime.js';
import type { Clock } from '../common/clock.js';
import { Gentle } from './gentle.js';
import type { QueueRow } from './state.js';

type Counts = Awaited<ReturnType<QueueService['inspect']>>;

const MOST_QUEUES = 100;
/** Which ones there are changes with a deployment. */
const NAMES_FOR_MS = 30_000;
const SIDE_BY_SIDE = 10;

/** What is in the queues beside the locks. */
export class QueueSight {
  private names: readonly string[] = [];
  private namedAtMs = -Infinity;
  private counts: readonly (readonly [string, Counts])[] = [];
  private readonly gentle: Gentle;

  constructor(
    private readonly access: ServerAccess,
    private readonly queues: QueueService,
    private readonly clock: Clock,
  ) {
    this.gentle = new Gentle(clock);
  }

  private get isPossible(): boolean {
    return KINDS.some((kind) => kind === this.access.kind);
  }

  get problem(): string | undefined {
    return this.names.length > MOST_QUEUES
      ? `There are ${this.names.length} queues; the first ${MOST_QUEUES} are shown.`
      : undefined;
  }

  get isDue(): boolean {
    return this.clock.now() - this.namedAtMs >= Math.max(NAMES_FOR_MS, this.gentle.restMs);
  }

  /** Looks which queues there are. */
  async refresh(signal: AbortSignal): Promise<void> {
    if (!this.isPossible) return;
    const found = new Set<string>();
    const startMs = this.clock.now();
    const isWhole = await this.gentle.through(this.queues.names(), signal, (page) => {
      for (const name of page) found.add(name);
    });
    if (!isWhole) return;
    this.names = [...found].sort();
    this.namedAtMs = startMs;
  }

  async look(): Promise<number> {
    const names = this.names.slice(0, MOST_QUEUES);
    const counts: (readonly [string, Counts])[] = [];
    for (let at = 0; at < names.length; at += SIDE_BY_SIDE) {
      const some = names.slice(at, at + SIDE_BY_SIDE);
      counts.push(
        ...(await Promise.all(some.map(async (name) => [name, await this.queues.inspect(name)] as const))),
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
