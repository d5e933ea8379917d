import { pause, settledWithin } from '../common/timeouts.js';
import type { GuardRunner } from '../nest/invocation/guard-runner.js';
import type { QueueSample } from '../nest/queue-telemetry.js';
import { BackendError } from '../spi/backend-error.js';
import type { ServerLink } from '../spi/server-link.js';
import { Desk, type Handed } from './desk.js';
import { MemoryQueues } from './stores/memory/memory-queues.js';
import { Message } from './message.js';
import { MessageKeeper } from './message-keeper.js';
import { PushLine } from './push-line.js';
import { QueueReporter } from './queue-reporter.js';
import type { QueuePlan, ResolvedQueue } from './queue-settings.js';
import type { QueueEar, QueueStore } from './queue-store.js';
import { RedisQueues } from './stores/redis/redis-queues.js';
import type { Office } from './sender.js';
import { SqlQueueStore } from './stores/sql/sql-queue-store.js';

const PAUSE_MS = 100;

/** So many queues are known here before those at which nothing happens are forgotten. */
const MOST_KNOWN = 1_000;
/** Each costs one request per metrics collection. */
const MAX_SAMPLED = 100;

/** Servers that queues can be kept on. */
export const KINDS = ['memory', 'redis', 'postgres', 'mysql'] as const;

/** The store for such a server. */
export function storeOn(
  link: Extract<ServerLink, { kind: (typeof KINDS)[number] }>,
  prefix: string,
  ear: QueueEar,
): QueueStore {
  if (link.kind === 'memory') {
    const store = new MemoryQueues(link, prefix, ear);
    return link.intercept?.(store) ?? store;
  }
  if (link.kind === 'redis') return new RedisQueues(link, prefix, ear);
  return new SqlQueueStore(link, prefix, ear);
}

/** One queue, as this process uses it. */
export class Counter {
  constructor(
    readonly pushes: PushLine,
    readonly desk: Desk,
    private readonly keeper: MessageKeeper,
    private readonly queue: ResolvedQueue,
  ) {}

  get isIdle(): boolean {
    return this.pushes.isIdle && this.desk.isIdle;
  }

  messageOf<T>(handed: Handed, visibilityMs: number, renews: boolean): Message<T> {
    const { desk, keeper } = this;
    const { name: queue, maxDeliveries } = this.queue;
    // first: what cannot be read must not be kept from its way to the dead letters
    const data: unknown = JSON.parse(handed.delivery.data);
    const hold = keeper.hold(queue, handed, visibilityMs, renews);
    return new Message<T>({ queue, maxDeliveries, desk, keeper }, handed, data, hold);
  }
}

/** The queues of a service while it runs. */
export class Workshop {
  readonly store: QueueStore;
  readonly keeper: MessageKeeper;
  private readonly counters = new Map<string, Counter>();
  private opened = 0;
  private forgetsAt = MOST_KNOWN;

  private constructor(
    make: (ear: QueueEar) => QueueStore,
    private readonly office: Office,
    private readonly nonce: string,
    private readonly runner: GuardRunner,
  ) {
    this.store = make({
      wake: (queue) => this.counters.get(queue)?.desk.ask(),
      hand: (queue, delivery, visibilityMs) => this.counters.get(queue)?.desk.accept(delivery, visibilityMs),
      wakeAll: () => {
        for (const { desk } of this.counters.values()) desk.ask();
        this.keeper.doubt();
      },
    });
    this.keeper = new MessageKeeper(office, this.store, runner);
  }

  /** @throws LockConfigurationError when the server of the locks has no queues */
  static async open(runner: GuardRunner, office: Office, nonce: string): Promise<Workshop> {
    const { server } = runner;
    const link = await server.link('Queues', KINDS);
    const workshop = new Workshop((ear) => storeOn(link, server.settings.prefix, ear), office, nonce, runner);
    await workshop.prepare(server.settings.startTimeoutMs);
    if (workshop.store.warning) runner.warn(workshop.store.warning);
    return workshop;
  }

  /** A server that is away for a moment is no reason not to start. */
  private async prepare(limitMs: number): Promise<void> {
    const { store, office } = this;
    const untilMs = office.clock.now() + limitMs;
    for (;;) {
      try {
        return await store.open?.();
      } catch (error) {
        const mayWork = error instanceof BackendError && error.certainty === 'unknown';
        if (!mayWork || office.closed.aborted || office.clock.now() + PAUSE_MS >= untilMs) throw error;
        await pause(office.clock, PAUSE_MS, office.closed);
      }
    }
  }

  of(queue: ResolvedQueue): Counter {
    const { name } = queue;
    let counter = this.counters.get(name);
    if (!counter) {
      if (this.counters.size >= this.forgetsAt) this.forgetIdle();
      const { store, office, keeper } = this;
      // the server may remember the steps of one that was forgotten here
      const sender = `${this.nonce}${(++this.opened).toString(36)}`;
      const pushes = new PushLine(store, queue, office, `${sender}p`);
      const desk = new Desk(store, queue, office, `${sender}s`, new QueueReporter(this.runner, queue));
      counter = new Counter(pushes, desk, keeper, queue);
      this.counters.set(name, counter);
    }
    return counter;
  }

  /** Reads the counts of the queues that this process has pushed to or received from. */
  readonly sample = async (): Promise<readonly QueueSample[]> => {
    const samples = [...this.counters.keys()].slice(0, MAX_SAMPLED).map(async (queue) => {
      const outcome = await this.office.calls.outcome(() => this.store.count(queue));
      return outcome.ok ? [{ queue, ...outcome.value }] : [];
    });
    return (await Promise.all(samples)).flat();
  };

  /** Waits up to `callTimeout` for pending pushes and settlements; undefined if there are none. */
  flush(): Promise<unknown> | undefined {
    const { clock, calls } = this.office;
    const all = [...this.counters.values()].flatMap(({ pushes, desk }) => [pushes.flush(), desk.flush()]);
    const pending = all.filter((flushed) => flushed !== undefined);
    return pending.length === 0 ? undefined : settledWithin(clock, calls.limitMs, Promise.all(pending));
  }

  /** Rejects pending receives and returns unsettled messages, without counting their deliveries. */
  stopReceiving(reason: Error, plan: QueuePlan): void {
    for (const { desk } of this.counters.values()) desk.cancel(reason);
    this.keeper.close((queue, id, fence) => this.of(plan.of(queue)).desk.handBack(id, fence));
  }

  close(): void {
    for (const { desk } of this.counters.values()) desk.close();
    this.store.close();
  }

  private forgetIdle(): void {
    for (const [name, counter] of this.counters) if (counter.isIdle) this.counters.delete(name);
    this.forgetsAt = Math.max(MOST_KNOWN, 2 * this.counters.size);
  }
}
