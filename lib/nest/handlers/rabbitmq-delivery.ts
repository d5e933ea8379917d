/** Observes whether a RabbitMQ message is acknowledged or rejected. It never does either itself. */
import { classOf, hasMethods, isObject } from '../../common/reflection.js';
import { isManualConsumer } from '../internals/rpc-servers.js';
import { reportingCalls, type CallListener, type Method } from '../methods/method-wrapper.js';
import { PATCHES, type MemberOf } from '../patching/patches.js';
import type { HandlerCall } from './handler-call.js';
import { unlessHandlerEndsNow, type ReplyTerms, type ReplyWatcher } from './reply-watcher.js';

interface Message {
  readonly fields?: { readonly deliveryTag?: number };
}

interface RmqContext {
  getChannelRef(): unknown;
  getMessage(): unknown;
}

type Verdict = 'acknowledged' | 'rejected';

const channels = new WeakMap<object, ChannelWatcher>();

/** Returns undefined on other transports. The first call for a message must precede its handler. */
export function rabbitMqDeliveryOf({ type, args }: HandlerCall): RabbitMqDelivery | undefined {
  if (type !== 'rpc' || !hasMethods(classOf(args[1]), 'getChannelRef', 'getMessage')) return undefined;
  const context = args[1] as RmqContext;
  const [channel, message] = [context.getChannelRef(), context.getMessage()];
  if (!isObject(channel) || !isObject(message)) return undefined;
  const watcher = channels.getOrInsertComputed(channel, () => new ChannelWatcher(channel));
  return watcher.deliveryOf(message);
}

export class RabbitMqDelivery {
  private verdict: Verdict | undefined;
  private readonly listeners: ((verdict: Verdict) => void)[] = [];

  constructor(
    readonly tag: number,
    private readonly channel: { readonly isManual: boolean },
  ) {}

  /** Whether the broker is known to be waiting for a verdict. */
  get isUnsettled(): boolean {
    return this.channel.isManual && this.verdict === undefined;
  }

  settle(verdict: Verdict): void {
    this.verdict ??= verdict;
    for (const listener of this.listeners.splice(0)) listener(verdict);
  }

  /** A handler that rejects its message has failed. It may do so from a callback, after it has returned. */
  watch({ isInHandler, startLimit }: ReplyTerms): ReplyWatcher {
    let isRejected = false;
    this.listeners.push((verdict) => {
      isRejected = verdict === 'rejected';
      if (isRejected && !isInHandler()) unlessHandlerEndsNow(() => (isRejected = false));
    });
    return {
      failure: () => {
        if (!this.isUnsettled) return isRejected ? 'failed' : undefined;
        return new Promise((resolve) => {
          const limit = startLimit(() => resolve('unanswered'));
          this.listeners.push((verdict) => {
            limit.clear();
            resolve(verdict === 'rejected' ? 'failed' : undefined);
          });
        });
      },
    };
  }
}

/** Wraps the methods with which a channel of `amqplib` settles messages. */
class ChannelWatcher {
  isManual: boolean;
  private readonly deliveries = new WeakMap<object, RabbitMqDelivery>();
  /** Bounded by the prefetch count, because it stays empty with automatic acknowledgements. */
  private readonly unsettled = new Set<RabbitMqDelivery>();

  constructor(channel: object) {
    this.isManual = isManualConsumer(channel);
    const watch = (name: MemberOf<'rabbitMq'>, listener: CallListener): void => {
      if (typeof Reflect.get(channel, name) === 'function')
        PATCHES.rabbitMq.override<Method>(channel, name, (method) =>
          reportingCalls(method, 'before', listener),
        );
    };
    // A verdict also counts if it cannot be sent, because the connection is lost.
    watch('ack', (message, allUpTo) => this.settle('acknowledged', message, allUpTo));
    watch('nack', (message, allUpTo) => this.settle('rejected', message, allUpTo));
    watch('reject', (message) => this.settle('rejected', message, false));
    watch('ackAll', () => this.settleUpTo('acknowledged', Infinity));
    watch('nackAll', () => this.settleUpTo('rejected', Infinity));
  }

  deliveryOf(message: Message): RabbitMqDelivery {
    // A copy of a message shares its fields.
    const identity = message.fields ?? message;
    const delivery =
      this.deliveries.get(identity) ?? new RabbitMqDelivery(message.fields?.deliveryTag ?? 0, this);
    this.deliveries.set(identity, delivery);
    if (delivery.isUnsettled) this.unsettled.add(delivery);
    return delivery;
  }

  private settle(verdict: Verdict, message: unknown, allUpTo: unknown): void {
    if (!isObject(message)) return;
    // This is the only evidence where Nest does not publish its microservices.
    this.isManual = true;
    const delivery = this.deliveryOf(message);
    this.unsettled.delete(delivery);
    delivery.settle(verdict);
    if (allUpTo) this.settleUpTo(verdict, delivery.tag);
  }

  private settleUpTo(verdict: Verdict, tag: number): void {
    for (const delivery of this.unsettled)
      if (delivery.tag <= tag && this.unsettled.delete(delivery)) delivery.settle(verdict);
  }
}
