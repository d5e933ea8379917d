import { pause } from '../core/bounded.js';
import type { GuardRunner } from '../locks/guard-runner.js';
import { BackendError } from '../seam/backend-error.js';
import type { ServerLink } from '../seam/server-link.js';
import { Desk, type Handed } from './desk.js';
import { MemoryQueues } from './memory/memory-queues.js';
import { Message } from './message.js';
import { MessageKeeper } from './message-keeper.js';
import { PushLine } from './push-line.js';
import type { ResolvedQueue } from './queue-settings.js';
import type { QueueEar, QueueStore } from './queue-store.js';
import { RedisQueues } from './redis/redis-queues.js';
import type { Office } from './sender.js';
import { SqlQueues } from './sql/sql-queues.js';

const PAUSE_MS = 100;

/** So many queues are known here before those at which nothing happens are forgotten. */
const MOST_KNOWN = 1_000;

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
  return new SqlQueues(link, prefix, ear);
}

/** One queue, as this process uses it. */
export class Counter {
  constructor(
    readonly pushes: PushLine,
    readonly desk: Desk,
    private readonly keeper: MessageKeeper,
    private readonly queue: string,
  ) {}

  get isIdle(): boolean {
    return this.pushes.isIdle && this.desk.isIdle;
  }

  messageOf<T>(handed: Handed, visibilityMs: number, renews: boolean): Message<T> {
    const { queue, desk, keeper } = this;
    // first: what cannot be read must not be kept from its way to the dead letters
    const data: unknown = JSON.parse(handed.delivery.data);
    const hold = keeper.hold(queue, handed, visibilityMs, renews);
    return new Message<T>({ queue, desk, keeper }, handed, data, hold);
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
    private readonly warn: (message: string) => void,
  ) {
    this.store = make({
      wake: (queue) => this.counters.get(queue)?.desk.ask(),
      hand: (queue, delivery, visibilityMs) => this.counters.get(queue)?.desk.accept(delivery, visibilityMs),
      wakeAll: () => {
        for (const { desk } of this.counters.values()) desk.ask();
        this.keeper.doubt();
      },
    });
    this.keeper = new MessageKeeper(office, this.store);
  }

  /** @throws LockConfigurationError when the server of the locks has no queues */
  static async open(runner: GuardRunner, office: Office, nonce: string): Promise<Workshop> {
    const { server } = runner;
    const link = await server.link('Queues', KINDS);
    const warn = (message: string): void => runner.warn(message);
    const workshop = new Workshop((ear) => storeOn(link, server.settings.prefix, ear), office, nonce, warn);
    await workshop.prepare(server.settings.startTimeoutMs);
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
      const desk = new Desk(store, queue, office, `${sender}s`, (count) => this.tellStuck(queue, count));
      counter = new Counter(pushes, desk, keeper, name);
      this.counters.set(name, counter);
    }
    return counter;
  }

  close(): void {
    this.keeper.close();
    for (const { desk } of this.counters.values()) desk.close();
    this.store.close();
  }

  private forgetIdle(): void {
    for (const [name, counter] of this.counters) if (counter.isIdle) this.counters.delete(name);
    this.forgetsAt = Math.max(MOST_KNOWN, 2 * this.counters.size);
  }

  private tellStuck({ name, maxDead }: ResolvedQueue, count: number): void {
    this.warn(
      `${count} messages of the queue ${name} cannot be dead-lettered because its dead-letter queue is full (maxDead is ${maxDead}). They stay in the queue and are not delivered. Redrive or purge the dead letters.`,
    );
  }
}
