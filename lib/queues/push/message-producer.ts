/** Validates, traces and reports the pushes of a service. */
import { inputWarningsOf } from '../../core/input/input-warnings.js';
import { assertKnownKeys } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { QueueTelemetry } from '../../runtime/queue-telemetry.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { transactionClientOf } from '../../runtime/transaction-option.js';
import { checkExpiry, checkPush } from '../input/input-checks.js';
import {
  createMessage,
  checkMessages,
  type PushAllOptions,
  type Pushed,
  type PushedMessage,
  type PushOptions,
} from '../input/push-options.js';
import { QueueFullError } from '../queue-errors.js';
import type { QueueLifecycle } from '../queue-lifecycle.js';
import { checkCount, type ResolvedQueue } from '../input/queue-settings.js';
import type { NewMessage } from '../queue-store.js';

const PUSH_ALL = optionNames<PushAllOptions>({ transaction: true });
const MAX_ATOMIC_PUSH = 1_000;

export class MessageProducer {
  private pushed = 0;

  constructor(
    private readonly lockContext: RuntimeContext,
    private readonly telemetry: QueueTelemetry,
    private readonly lifecycle: QueueLifecycle,
  ) {}

  async push(rules: ResolvedQueue, data: unknown, options: PushOptions | undefined): Promise<Pushed> {
    const pushed = await this.send(rules, [this.prepare(rules, data, options)], options?.transaction);
    return pushed[0] as Pushed;
  }

  async pushAll(
    rules: ResolvedQueue,
    messages: readonly PushedMessage[],
    options: PushAllOptions,
  ): Promise<readonly Pushed[]> {
    assertKnownKeys('option of pushAll', options, PUSH_ALL);
    const batch = checkMessages(messages).map(({ data, ...rest }) => this.prepare(rules, data, rest));
    if (batch.length === 0) return [];
    if (rules.maxLength < Infinity)
      checkCount('The number of messages for a queue with a maxLength', batch.length, MAX_ATOMIC_PUSH);
    return this.send(rules, batch, options.transaction);
  }

  private prepare(rules: ResolvedQueue, data: unknown, options: PushOptions | undefined): NewMessage {
    const message = createMessage(this.nextId(), data, options, rules);
    const warnings = inputWarningsOf(this.lockContext);
    checkPush(warnings, rules.name, options);
    checkExpiry(warnings, rules.name, message);
    return message;
  }

  private send(
    rules: ResolvedQueue,
    batch: readonly NewMessage[],
    option: PushAllOptions['transaction'],
  ): Promise<readonly Pushed[]> {
    const transaction = transactionClientOf(option, 'the push');
    const { tracer } = this.telemetry;
    if (!tracer) return this.enqueue(rules, batch, transaction);
    return tracer.sending(rules.name, batch.length, (metadata) =>
      this.enqueue(rules, metadata ? batch.map((one) => ({ ...one, metadata })) : batch, transaction),
    );
  }

  private async enqueue(
    rules: ResolvedQueue,
    batch: readonly NewMessage[],
    transaction: object | undefined,
  ): Promise<readonly Pushed[]> {
    const runtime = this.lifecycle.runtime ?? (await this.lifecycle.open());
    const { pushes } = runtime.of(rules);
    const pushed = await (transaction === undefined
      ? pushes.push(batch)
      : pushes.pushInTransaction(transaction, batch));
    if (pushed === 'full') throw new QueueFullError(rules.name, rules.maxLength);
    if (this.lockContext.events.observed)
      for (const one of pushed)
        this.lockContext.events.alert({ type: 'message-pushed', queue: rules.name, ...one });
    return pushed;
  }

  private nextId(): string {
    return `${this.lifecycle.nonce}-${(++this.pushed).toString(36)}`;
  }
}
