import type { RenewOutcome } from '../../../spi/lock-backend.js';
import type { MemoryLink } from '../../../spi/server-link.js';
import { deadLetterQueueOf, isDeadLetterQueue } from '../../input/queue-name.js';
import type {
  PushResult,
  Batch,
  DeadLetterQuery,
  ListedPage,
  MessageQuery,
  Renewal,
  QueueCounts,
  QueueListener,
  QueueRules,
  QueueStore,
  RetryOutcome,
  ReceiveResponse,
  ReceiveRequest,
  RejectResponse,
  RequestId,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import { MemoryQueue } from './memory-queue.js';

const SWEEP_INTERVAL_MS = 60_000;

/** The in-memory queue store, shared by all services on one memory server. */
export class MemoryQueueStore implements QueueStore {
  private readonly queues: Map<string, MemoryQueue>;
  private sweptAtMs = -Infinity;

  constructor(
    private readonly link: MemoryLink,
    private readonly prefix: string,
    private readonly listener: QueueListener,
  ) {
    this.queues = link.part('queues', () => new Map<string, MemoryQueue>());
  }

  async push(
    requestId: RequestId,
    rules: QueueRules,
    batches: readonly Batch[],
  ): Promise<readonly PushResult[]> {
    return this.of(rules.name).push(requestId, rules, batches);
  }

  async receive(requestId: RequestId, rules: QueueRules, request: ReceiveRequest): Promise<ReceiveResponse> {
    return this.of(rules.name).receive(requestId, rules, request, this.listener);
  }

  async renew(deliveries: readonly Renewal[]): Promise<readonly RenewOutcome[]> {
    return deliveries.map((delivery) => (this.of(delivery.queue).renew(delivery) ? 'renewed' : 'gone'));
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

  async blockedKeys(queue: string, keys: readonly string[]): Promise<readonly string[]> {
    const found = this.queues.get(`${this.prefix}:${queue}`);
    return keys.filter((key) => found?.hasBlocked(key));
  }

  async list(queue: string, query: MessageQuery): Promise<ListedPage> {
    return (
      this.queues.get(`${this.prefix}:${queue}`)?.listMessages(query) ?? { messages: [], next: undefined }
    );
  }

  async *names(): AsyncGenerator<readonly string[]> {
    this.sweep();
    const ours = `${this.prefix}:`;
    const names = [...this.queues.keys()].filter((name) => name.startsWith(ours));
    yield names.map((name) => name.slice(ours.length)).filter((name) => !isDeadLetterQueue(name));
  }

  async redrive(rules: QueueRules, max: number): Promise<number> {
    return this.of(rules.name).redrive(rules, max);
  }

  async listDead(queue: string, query: DeadLetterQuery): Promise<StoredDeadLetterPage> {
    return this.of(deadLetterQueueOf(queue)).list(query);
  }

  async reject(rules: QueueRules, id: string, reason: string): Promise<RejectResponse> {
    return this.of(rules.name).reject(rules, id, reason);
  }

  async retryDead(rules: QueueRules, id: string): Promise<RetryOutcome> {
    return this.of(rules.name).retry(rules, id);
  }

  async deleteDead(queue: string, id: string): Promise<boolean> {
    return this.of(deadLetterQueueOf(queue)).delete(id);
  }

  async purge(queue: string, max: number): Promise<number> {
    return this.of(queue).purge(max);
  }

  close(): void {
    for (const queue of this.queues.values()) queue.unsubscribe(this.listener);
  }

  private of(name: string): MemoryQueue {
    const { clock } = this.link;
    const full = `${this.prefix}:${name}`;
    let queue = this.queues.get(full);
    if (!queue) {
      this.sweep();
      const dead = isDeadLetterQueue(name) ? undefined : this.of(deadLetterQueueOf(name));
      queue = new MemoryQueue(name, clock, dead);
      this.queues.set(full, queue);
    }
    queue.usedAtMs = clock.now();
    return queue;
  }

  /** Forgets unused queues, whenever their number could grow or be seen. A queue goes together with its dead-letter queue. */
  private sweep(): void {
    const nowMs = this.link.clock.now();
    if (nowMs - this.sweptAtMs < SWEEP_INTERVAL_MS) return;
    this.sweptAtMs = nowMs;
    const kept = new Set<MemoryQueue>();
    for (const queue of this.queues.values()) if (!queue.sweep()) kept.add(queue);
    for (const queue of this.queues.values()) {
      const { dead } = queue;
      if (dead && (kept.has(queue) || kept.has(dead))) kept.add(queue).add(dead);
    }
    for (const [name, queue] of this.queues) if (!kept.has(queue)) this.queues.delete(name);
  }
}
