/** The `QueueStore` for PostgreSQL and MySQL. */
import { createHash, randomBytes } from 'node:crypto';
import { evictOldest } from '../../../common/evict-oldest.js';
import { notificationTo, notifierOf, type Notify } from '../../../sql/notifications.js';
import { asciiJson } from '../../../sql/statements.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { RenewOutcome } from '../../../spi/lock-backend.js';
import type { ChannelSubscription, SqlLink } from '../../../spi/server-link.js';
import { deadLetterQueueOf, isDeadLetterQueue } from '../../queue-name.js';
import type {
  NewMessage,
  PushReceipt,
  DeadLetterQuery,
  ListedPage,
  MessageQuery,
  Delivery,
  Renewal,
  QueueCounts,
  QueueListener,
  QueueRules,
  QueueStore,
  RetryOutcome,
  ReceiveResponse,
  ReceiveRequest,
  RequestId,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import {
  decodeDeadLettered,
  decodeDeath,
  decodePayload,
  decodePushResults,
  encodeCause,
  encodePayload,
  withinBytes,
} from '../../stored-format.js';
import { queueNames, VERSION } from '../../../sql/schema/queues/definitions.js';
import { MessageLister } from './message-lister.js';
import { MetadataSweeper } from './metadata-sweeper.js';
import { outboxStatements, type OutboxStatements } from './outbox-statements.js';
import { QueueReader } from './queue-reader.js';
import { QueueRoutines, type RoutineValue } from './queue-routines.js';
import { UnusedQueues } from './unused-queues.js';
import { executorOf } from '../../../sql/transactions/user-transaction.js';

const NO_REQUEST_ID: RequestId = { sender: '', number: 0 };
/** Bounds of the poll interval when notifications are unavailable. At the upper one, the queue counts as idle. */
const MIN_POLL_MS = 10;
const MAX_POLL_MS = 250;
const MAX_POLLED_QUEUES = 10_000;
/** Exceeds any message count or duration. */
const NO_LIMIT = 1e15;
/** The number of messages in one push or receive. A statement of this size takes tens of milliseconds. */
const BATCH_LIMIT = 1_000;
/** Limits of one renewal or outbox statement. */
const MAX_ROWS = 200;
const MAX_INSERT_BYTES = 500_000;
/** Other strings cannot be message IDs, and MySQL would reject them as parameters. */
const MESSAGE_ID = /^[\w-]{1,64}$/;

/** The arguments of the step routine. */
interface StepRequest {
  readonly rules?: QueueRules;
  readonly take?: number;
  readonly prefetch?: number | undefined;
  readonly maxBytes?: number | undefined;
  /** The id of a single dead letter. */
  readonly only?: string;
  readonly visibilityMs?: number;
  readonly listener?: string;
  readonly pollMs?: number;
  readonly settlements?: readonly RoutineValue[][];
}

interface StepResult extends ReceiveResponse {
  /** The number of messages received, purged or redriven. */
  readonly count: number;
  /** The addresses of the consumers to notify. */
  readonly wakeups: readonly string[];
}

/** Each routine call is one transaction. `lib/sql/schema/queues/tables.ts` describes the format. */
export class SqlQueueStore implements QueueStore {
  private readonly subscription: ChannelSubscription;
  private readonly routines: QueueRoutines;
  private readonly reader: QueueReader;
  private readonly lister: MessageLister;
  private readonly sweeper: MetadataSweeper;
  private readonly outbox: OutboxStatements;
  private readonly notify: Notify;
  private readonly nonce = randomBytes(6).toString('base64url');
  private notifications = 0;
  /** The current poll interval of each queue. */
  private readonly pollsMs = new Map<string, number>();

  constructor(
    private readonly link: SqlLink,
    private readonly prefix: string,
    private readonly listener: QueueListener,
  ) {
    this.routines = new QueueRoutines(link);
    this.reader = new QueueReader(link, () => this.routines.isComplete);
    this.lister = new MessageLister(link, () => this.routines.isComplete);
    const unused = new UnusedQueues(link, async (what, deadLetters) => {
      if (this.routines.isComplete) await this.callStep('reclaim', what, [deadLetters, '', '', 0], {});
    });
    this.sweeper = new MetadataSweeper(link, queueNames(link).notes, unused);
    this.outbox = outboxStatements(link);
    this.notify = notifierOf(link);
    this.subscription = link.listen({
      // The suffix after the queue name only makes the notification unique.
      receive: (message) => listener.wake(message.slice(0, message.indexOf('#'))),
      missed: () => listener.wakeAll(),
    });
  }

  get warning(): string | undefined {
    return this.routines.warning;
  }

  get batchLimit(): number | undefined {
    return this.routines.version === VERSION ? BATCH_LIMIT : undefined;
  }

  async open(): Promise<void> {
    await this.routines.open();
    await this.sweeper.sweep();
  }

  async pushInTransaction(
    transaction: object,
    { name, newestFirst }: QueueRules,
    messages: readonly NewMessage[],
  ): Promise<void> {
    const execute = executorOf(transaction, 'the push');
    this.routines.requireComplete(`push to the queue ${name} in a transaction`);
    for (let at = 0; at < messages.length;) {
      const part = withinBytes(messages.slice(at, at + MAX_ROWS), MAX_INSERT_BYTES, ({ data }) =>
        Buffer.byteLength(data),
      );
      const rows = part.map((message) => [this.nameOf(name), newestFirst ? -1 : 1, ...fieldsOf(message)]);
      await execute(this.outbox.insert, [this.routines.documentOf(rows)]);
      at += part.length;
    }
    this.sweeper.record(countDeduplicated(messages));
    this.notifyLocal(name);
  }

  async announceCommits(queue: string): Promise<boolean> {
    const { commits } = this.outbox;
    if (!commits) return false;
    const step = { what: `look for commits to the queue ${queue}`, values: [this.nameOf(queue)] };
    // In this order, so that the second snapshot includes every transaction that the first statement found ended.
    const open = await this.link.ask({ ...step, ...commits.findOpen });
    await this.wake(await this.link.ask({ ...step, ...commits.findWaiter }));
    return open.length > 0;
  }

  async push(
    requestId: RequestId,
    { name, maxLength, newestFirst }: QueueRules,
    batches: readonly (readonly NewMessage[])[],
  ): Promise<readonly (readonly PushReceipt[] | 'full')[]> {
    const rows = batches.flatMap((batch, nth) => {
      const marked = countDeduplicated(batch);
      return batch.map((message) => [nth, batch.length, marked, ...fieldsOf(message)]);
    });
    const args = [
      ...this.commonArguments(name, requestId),
      limit(maxLength),
      newestFirst ? -1 : 1,
      rows.length,
    ];
    const [response = '', wakeups = ''] = await this.routines.call(
      'push',
      `push to the queue ${name}`,
      args,
      rows,
    );
    rejectIfLate(response);
    await this.wake(wakeups.split(' '));
    this.sweeper.record(countDeduplicated(batches.flat()));
    this.notifyLocal(name);
    // The routine ends every pair with a space.
    return decodePushResults(response.trimEnd(), batches);
  }

  async receive(requestId: RequestId, rules: QueueRules, request: ReceiveRequest): Promise<ReceiveResponse> {
    const { take, prefetch, maxBytes, visibilityMs, waits, pollMs } = request;
    const { name } = rules;
    const { channel } = this.subscription;
    const listener = waits && channel !== '' ? `${channel}|${this.subscription.mark}${name}` : '';
    const named = new Set<string>();
    const settlements = request.settlements.map((settlement) => [
      settlement.action,
      settlement.id,
      Number(settlement.fence),
      micros(settlement.delayMs),
      encodeCause(settlement),
      Number(named.size === named.add(settlement.id).size),
    ]);
    const what = `${take > 0 ? 'take from' : 'settle a message of'} the queue ${name}`;
    const args = { rules, take, prefetch, maxBytes, visibilityMs, listener, pollMs, settlements };
    const result = await this.step('serve', what, name, args, requestId);
    return channel === '' && waits ? this.withPolling(name, result, take) : result;
  }

  async findDue(queues: readonly string[]): Promise<readonly string[]> {
    const names = queues.map((queue) => this.nameOf(queue));
    const due = await this.reader.findDue('poll the idle queues', names);
    return due.map((name) => name.slice(this.nameOf('').length));
  }

  async renew(deliveries: readonly Renewal[]): Promise<readonly RenewOutcome[]> {
    const renewed = new Set<Renewal>();
    for (const queue of new Set(deliveries.map((delivery) => delivery.queue))) {
      const what = `renew a visibility timeout in the queue ${queue}`;
      const own = deliveries.filter((delivery) => delivery.queue === queue);
      for (let at = 0; at < own.length; at += MAX_ROWS) {
        const part = own.slice(at, at + MAX_ROWS);
        const settlements = part.map(({ id, fence, visibilityMs }) => [
          'keep',
          id,
          Number(fence),
          micros(visibilityMs),
          '',
          0,
        ]);
        const { settled } = await this.step('keep', what, queue, { settlements });
        for (const [nth, delivery] of part.entries()) if (settled[nth]) renewed.add(delivery);
      }
    }
    return deliveries.map((delivery) => (renewed.has(delivery) ? 'renewed' : 'gone'));
  }

  serverOf(queue: string): unknown {
    return queue;
  }

  async pause(queue: string, paused: boolean): Promise<void> {
    const action = paused ? 'pause' : 'resume';
    await this.step(action, `${action} the queue ${queue}`, queue, {});
    if (!paused) this.notifyLocal(queue);
  }

  async count(queue: string): Promise<QueueCounts> {
    const what = `inspect the queue ${queue}`;
    const names = [this.nameOf(queue), this.nameOf(deadLetterQueueOf(queue))] as const;
    const { counts, hasExpired } = await this.reader.count(what, ...names);
    if (!hasExpired || !this.routines.isComplete) return counts;
    await this.step('expire', what, deadLetterQueueOf(queue), {});
    return (await this.reader.count(what, ...names)).counts;
  }

  async list(queue: string, query: MessageQuery): Promise<ListedPage> {
    return this.lister.list(
      `list the ${query.state} messages of the queue ${queue}`,
      this.nameOf(queue),
      query,
    );
  }

  async *names(): AsyncGenerator<readonly string[]> {
    const ours = this.nameOf('');
    for await (const page of this.reader.namesOf('list the queues', ours))
      yield page.map((name) => name.slice(ours.length)).filter((name) => !isDeadLetterQueue(name));
  }

  async redrive(rules: QueueRules, max: number): Promise<number> {
    const { name } = rules;
    const what = `redrive the queue ${name}`;
    await this.reclaim(what, name);
    const { count } = await this.step('redrive', what, name, { rules, take: max });
    this.notifyLocal(name);
    return count;
  }

  async listDead(queue: string, query: DeadLetterQuery): Promise<StoredDeadLetterPage> {
    const what = `list the dead letters of the queue ${queue}`;
    await this.reclaim(what, queue);
    return this.reader.listDead(what, this.nameOf(deadLetterQueueOf(queue)), query);
  }

  async retryDead(rules: QueueRules, id: string): Promise<RetryOutcome> {
    const { name } = rules;
    const what = `retry a dead letter of the queue ${name}`;
    this.routines.requireComplete(what);
    await this.reclaim(what, name);
    if (!MESSAGE_ID.test(id)) return 'missing';
    const { count } = await this.step('redrive', what, name, { rules, take: 1, only: id });
    if (count <= 0) return count === 0 ? 'missing' : 'full';
    this.notifyLocal(name);
    return 'retried';
  }

  async deleteDead(queue: string, id: string): Promise<boolean> {
    const what = `delete a dead letter of the queue ${queue}`;
    this.routines.requireComplete(what);
    await this.reclaim(what, queue);
    if (!MESSAGE_ID.test(id)) return false;
    return (await this.step('purge', what, deadLetterQueueOf(queue), { take: 1, only: id })).count > 0;
  }

  async purge(queue: string, max: number): Promise<number> {
    return (await this.step('purge', `purge the queue ${queue}`, queue, { take: max })).count;
  }

  close(): void {
    this.subscription.close();
    this.sweeper.close();
  }

  /** A dead-letter queue often has no consumer that would take back abandoned letters and delete expired ones. */
  private async reclaim(what: string, queue: string): Promise<void> {
    if (this.routines.isComplete) await this.step('reclaim', what, deadLetterQueueOf(queue), {});
  }

  private step(
    action: string,
    what: string,
    queue: string,
    request: StepRequest,
    requestId = NO_REQUEST_ID,
  ): Promise<StepResult> {
    return this.callStep(action, what, this.commonArguments(queue, requestId), request);
  }

  private async callStep(
    action: string,
    what: string,
    commonArguments: readonly RoutineValue[],
    request: StepRequest,
  ): Promise<StepResult> {
    const { rules, take = 0, visibilityMs = 0, listener = '', pollMs = 0, settlements = [] } = request;
    const args = [
      ...commonArguments,
      action,
      limit(rules?.maxDeliveries),
      limit(rules?.maxDead),
      micros(rules?.keepDeadMs ?? Infinity),
      take,
      micros(visibilityMs),
      limit(rules?.maxLength),
      rules?.newestFirst ? -1 : 1,
      listener,
      micros(pollMs),
      settlements.length,
      limit(request.maxBytes),
      request.only ?? '',
      request.prefetch ?? 0,
    ];
    const rows = await this.routines.call('step', what, args, settlements);
    rejectIfLate(rows[0]);
    this.sweeper.record(0);
    const result = decodeStepResult(rows);
    await this.wake(result.wakeups);
    return result;
  }

  /** Notifies waiting consumers of a committed change. The suffix tells the notifications apart, since equal ones are merged. */
  private async wake(addresses: readonly string[]): Promise<void> {
    const notifications = addresses
      .filter((address) => address !== '')
      .map((address) => notificationTo(address, `#${this.nonce}${++this.notifications}`));
    if (notifications.length > 0) await this.notify(notifications);
  }

  private commonArguments(queue: string, { sender, number }: RequestId): readonly RoutineValue[] {
    const deadLetters = isDeadLetterQueue(queue) ? '' : this.nameOf(deadLetterQueueOf(queue));
    return [this.nameOf(queue), deadLetters, sender, number];
  }

  private nameOf(queue: string): string {
    return `${this.prefix}:${queue}`;
  }

  /** Wakes this process's consumers when the server has no notifications. */
  private notifyLocal(queue: string): void {
    if (this.subscription.channel !== '') return;
    this.pollsMs.delete(queue);
    this.listener.wake(queue);
  }

  /** Backs off while the queue stays empty. */
  private withPolling(queue: string, response: ReceiveResponse, wanted: number): ReceiveResponse {
    const { taken, nextMs } = response;
    const pollMs = taken.length > 0 ? MIN_POLL_MS : (this.pollsMs.get(queue) ?? MIN_POLL_MS);
    if (pollMs >= MAX_POLL_MS) return { ...response, isIdle: true };
    this.pollsMs.set(queue, taken.length < wanted ? 1.5 * pollMs : pollMs);
    evictOldest(this.pollsMs, MAX_POLLED_QUEUES);
    return { ...response, nextMs: Math.min(nextMs, pollMs) };
  }
}

function limit(max = Infinity): number {
  return Math.min(max, NO_LIMIT);
}

function micros(ms: number): number {
  return limit(Math.ceil(ms * 1_000));
}

function countDeduplicated(messages: readonly NewMessage[]): number {
  return messages.filter(({ dedupe }) => dedupe).length;
}

/** The trailing fields of a row for the push routine or the outbox. */
function fieldsOf(message: NewMessage): readonly RoutineValue[] {
  const { id, key, priority, delayMs, ttlMs, dedupe } = message;
  const ends = ttlMs === Infinity ? -1 : micros(ttlMs);
  const once = dedupe ? [hashOf('o', dedupe.id), micros(dedupe.ttlMs)] : ['', 0];
  return [
    id,
    key && hashOf('k', key),
    key,
    priority,
    micros(delayMs),
    ends,
    ...once,
    asciiJson(encodePayload(message)),
  ];
}

/** A fixed-length hash with a type prefix. */
function hashOf(letter: string, text: string): string {
  return letter + createHash('sha256').update(text).digest('base64url').slice(0, 27);
}

function rejectIfLate(response: string | undefined): void {
  if (response === 'late')
    throw new BackendError(
      'The database rejected an out-of-order request: a newer one was already applied.',
      'denied',
    );
}

function decodeStepResult(rows: readonly string[]): StepResult {
  const head = (rows[0] ?? '').slice(1).split(' ');
  const [dueUs = 0, stuck = 0, nowUs = 0, count = 0] = head.map(Number);
  // the version 1 routine stops after `ended`
  const [ended = '', buried = '', more, ...wakeups] = head.slice(4);
  const taken = rows.slice(1).map((row) => deliveryOf(row, nowUs));
  return {
    settled: Array.from(ended, (sign) => sign === '1'),
    taken: taken.sort((a, b) => Number(a.fence) - Number(b.fence)),
    nextMs: dueUs > Number.MAX_SAFE_INTEGER ? Infinity : Math.max(0, (dueUs - nowUs) / 1_000),
    stuck,
    more: more === '1',
    deadLettered: decodeDeadLettered(buried),
    count,
    wakeups,
  };
}

function deliveryOf(row: string, nowUs: number): Delivery {
  const [id = '', fence = '', deliveries = '', key = '', death = ''] = row.split(' ', 5);
  const data = row.slice(id.length + fence.length + deliveries.length + key.length + death.length + 5);
  return {
    id,
    fence,
    key,
    deliveries: Number(deliveries),
    ...decodePayload(data),
    ...(deliveries.startsWith('0') && { afterTimeout: true }),
    ...decodeDeath(death, nowUs, 1_000),
  };
}
