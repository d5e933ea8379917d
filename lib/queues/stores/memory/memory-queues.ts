import type { RenewOutcome } from '../../../spi/lock-backend.js';
import type { MemoryLink } from '../../../spi/server-link.js';
import { deadOf, isDead } from '../../queue-name.js';
import type {
  Arrival,
  Arrived,
  DeadLetterQuery,
  Keeping,
  QueueCounts,
  QueueEar,
  QueueRules,
  QueueStore,
  RetryOutcome,
  Served,
  Service,
  StepMark,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import { MemoryQueue } from './memory-queue.js';

/** Queues inside of this process, for all who share its memory server. */
export class MemoryQueues implements QueueStore {
  private readonly queues: Map<string, MemoryQueue>;

  constructor(
    private readonly link: MemoryLink,
    private readonly prefix: string,
    private readonly ear: QueueEar,
  ) {
    this.queues = link.part('queues', () => new Map<string, MemoryQueue>());
  }

  async push(
    mark: StepMark,
    rules: QueueRules,
    batches: readonly (readonly Arrival[])[],
  ): Promise<readonly (readonly Arrived[] | 'full')[]> {
    return this.of(rules.name).push(mark, rules, batches);
  }

  async serve(mark: StepMark, rules: QueueRules, service: Service): Promise<Served> {
    return this.of(rules.name).serve(mark, rules, service, this.ear);
  }

  async keep(deliveries: readonly Keeping[]): Promise<readonly RenewOutcome[]> {
    return deliveries.map((delivery) => (this.of(delivery.queue).keep(delivery) ? 'renewed' : 'gone'));
  }

  serverOf(): undefined {
    return undefined;
  }

  async pause(queue: string, paused: boolean): Promise<void> {
    this.of(queue).pause(paused);
  }

  async count(queue: string): Promise<QueueCounts> {
    return this.of(queue).count();
  }

  async *names(): AsyncGenerator<readonly string[]> {
    const ours = `${this.prefix}:`;
    const names = [...this.queues.keys()].filter((name) => name.startsWith(ours));
    yield names.map((name) => name.slice(ours.length)).filter((name) => !isDead(name));
  }

  async redrive(rules: QueueRules, most: number): Promise<number> {
    return this.of(rules.name).redrive(rules, most);
  }

  async listDead(queue: string, query: DeadLetterQuery): Promise<StoredDeadLetterPage> {
    return this.of(deadOf(queue)).list(query);
  }

  async retryDead(rules: QueueRules, id: string): Promise<RetryOutcome> {
    return this.of(rules.name).retry(rules, id);
  }

  async deleteDead(queue: string, id: string): Promise<boolean> {
    return this.of(deadOf(queue)).delete(id);
  }

  async purge(queue: string, most: number): Promise<number> {
    return this.of(queue).purge(most);
  }

  close(): void {
    for (const queue of this.queues.values()) queue.forget(this.ear);
  }

  private of(name: string): MemoryQueue {
    const full = `${this.prefix}:${name}`;
    const known = this.queues.get(full);
    if (known) return known;
    const dead = isDead(name) ? undefined : this.of(deadOf(name));
    const queue = new MemoryQueue(name, this.link.clock, dead);
    this.queues.set(full, queue);
    return queue;
  }
}
