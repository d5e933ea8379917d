import { AsyncResource } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import {
  Injectable,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { pause } from '../core/bounded.js';
import { Calls } from '../core/outcome.js';
import { refuseUnknown } from '../core/options.js';
import { RootClock } from '../core/root-clock.js';
import { StandsFor } from '../locks/class-tokens.js';
import type { GuardRunner } from '../locks/guard-runner.js';
import type { LockService } from '../locks/lock.service.js';
import type { NestProviders } from '../locks/nest-providers.js';
import { runnerOf } from '../locks/runner-of.js';
import { durationMs, type Duration } from '../seam/duration.js';
import { LockConfigurationError, LockUnavailableError, show } from '../seam/errors.js';
import { Consumers } from './consumers.js';
import type { Handed } from './desk.js';
import type { Message } from './message.js';
import { arrivalOf, listOf, type Pushed, type PushedMessage, type PushOptions } from './push-options.js';
import { QueueFullError } from './queue-errors.js';
import { isDead } from './queue-name.js';
import { countOf, QueuePlan, VISIBILITY, type QueueSettings } from './queue-settings.js';
import type { QueueCounts } from './queue-store.js';
import { queueServiceToken } from './queue.tokens.js';
import type { Office } from './sender.js';
import { Workshop } from './workshop.js';

/** Options for waiting for a message. */
export interface PopOptions {
  /** How long to wait if no message is available; `Infinity` waits indefinitely. Default 0. */
  readonly wait?: Duration;
  /** Cancels the wait when aborted. */
  readonly signal?: AbortSignal;
}

/** Options of `QueueService.take` and `takeMany`. */
export interface TakeOptions extends PopOptions {
  /**
   * Visibility timeout: how long the message stays hidden from other consumers after its last renewal. Default:
   * the queue's `visibility` ('30s').
   */
  readonly visibility?: Duration;
  /** Whether to renew the visibility timeout automatically until the message is settled. Default true. */
  readonly renew?: boolean;
}

/** Options of `QueueService.redrive`. */
export interface RedriveOptions {
  /** The maximum number of dead letters to move. Default: all. */
  readonly max?: number;
}

const POP: ReadonlySet<string> = new Set(['wait', 'signal']);
const TAKE: ReadonlySet<string> = new Set([...POP, 'visibility', 'renew']);
const TAKE_MANY: ReadonlySet<string> = new Set(['max', ...TAKE]);
const REDRIVE: ReadonlySet<string> = new Set(['max']);
const WAIT = { minMs: 0, maxMs: 30 * 86_400_000, endless: true };
const MOST_AT_ONCE = 1_000;
/** So many of a longer batch are added in one step. */
const PART = 50;
const MOST_TAKEN = 100;
/** What is done to very many messages is done to so many at a time, and the server is left to others most of the time. */
const SLICE = 100;
const REST_MS = 1;

/**
 * Work queues on the lock server, shared between processes. Each message is delivered to one consumer at a
 * time.
 */
@StandsFor(queueServiceToken())
@Injectable()
export class QueueService implements OnModuleInit, OnApplicationBootstrap, OnApplicationShutdown {
  private readonly runner: GuardRunner;
  private readonly plan: QueuePlan;
  private readonly nonce = randomBytes(9).toString('base64url');
  private readonly closing = new AbortController();
  private readonly office: Office;
  private readonly consumers: Consumers;
  private workshop: Workshop | undefined;
  private starting: Promise<Workshop> | undefined;
  private pushed = 0;

  /** @internal */
  constructor(locks: LockService, settings?: QueueSettings, providers?: NestProviders, name?: string) {
    this.runner = runnerOf(locks);
    this.plan = new QueuePlan(settings);
    const { clock, callTimeoutMs } = this.runner.server.settings;
    const rootClock = new RootClock(clock);
    const root = new AsyncResource('nestjs-interlock.queues');
    const calls = new Calls(rootClock, callTimeoutMs);
    this.office = { clock: rootClock, calls, closed: this.closing.signal, root };
    this.consumers = new Consumers(this, this.runner, providers, name);
  }

  /**
   * Adds a message to a queue.
   *
   * @param data any JSON value
   * @throws QueueFullError if the queue has reached its `maxLength`
   * @throws LockUnavailableError if the server did not confirm; with `dedupe`, retrying is safe
   * @throws LockConfigurationError if an argument is invalid
   */
  async push(queue: string, data: unknown, options?: PushOptions): Promise<Pushed> {
    const rules = this.plan.of(queue);
    const arrival = arrivalOf(this.nextId(), data, options, rules);
    const workshop = this.workshop ?? (await this.start());
    const arrived = await workshop.of(rules).pushes.push([arrival]);
    const [one] = arrived === 'full' ? [] : arrived;
    if (one) return one;
    throw new QueueFullError(queue, rules.maxLength);
  }

  /**
   * Adds several messages in order. If the queue has a `maxLength`, the batch is atomic and limited to 1,000
   * messages.
   *
   * @throws the same errors as {@link push}; if the server did not confirm, some messages may have been added
   */
  async pushAll(queue: string, messages: readonly PushedMessage[]): Promise<readonly Pushed[]> {
    const rules = this.plan.of(queue);
    const arrivals = listOf(messages).map(({ data, ...options }) =>
      arrivalOf(this.nextId(), data, options, rules),
    );
    const size = rules.maxLength === Infinity ? PART : Math.max(1, arrivals.length);
    if (size !== PART) countOf('The number of messages for a queue with a maxLength', size, MOST_AT_ONCE);
    const { pushes } = (this.workshop ?? (await this.start())).of(rules);
    const parts: Promise<readonly Pushed[] | 'full'>[] = [];
    for (let at = 0; at < arrivals.length; at += size) parts.push(pushes.push(arrivals.slice(at, at + size)));
    const pushed: Pushed[] = [];
    for (const part of await Promise.all(parts)) {
      if (part === 'full') throw new QueueFullError(queue, rules.maxLength);
      pushed.push(...part);
    }
    return pushed;
  }

  /**
   * Receives the next message and hides it from other consumers until `ack`, `nack` or `reject`.
   *
   * @returns null if no message arrived within `wait`
   * @throws LockUnavailableError if the server did not respond
   * @throws the reason of `signal` if it aborts
   */
  async take<T = unknown>(queue: string, options: TakeOptions = {}): Promise<Message<T> | null> {
    refuseUnknown('option of take', options, TAKE);
    const [message = null] = await this.takeSome<T>(queue, 1, options);
    return message;
  }

  /**
   * Receives up to `max` messages as soon as at least one is available. Settle each message separately.
   *
   * @returns an empty array if no message arrived within `wait`
   * @throws the same errors as {@link take}
   */
  async takeMany<T = unknown>(
    queue: string,
    options: TakeOptions & { readonly max: number },
  ): Promise<readonly Message<T>[]> {
    refuseUnknown('option of takeMany', options, TAKE_MANY);
    return this.takeSome<T>(queue, countOf('max', options.max, MOST_TAKEN), options);
  }

  /**
   * Receives the next message and deletes it on delivery (at most once). If this process then crashes, the
   * message is lost.
   *
   * @returns null if no message arrived within `wait`
   * @throws LockUnavailableError if the server did not respond; a message that was not deleted is redelivered
   * @throws the reason of `signal` if it aborts
   */
  async pop<T = unknown>(
    queue: string,
    options: PopOptions = {},
  ): Promise<Pick<Message<T>, 'id' | 'data' | 'key'> | null> {
    refuseUnknown('option of pop', options, POP);
    for (;;) {
      const [message] = await this.takeSome<T>(queue, 1, options);
      if (!message) return null;
      const { id, data, key } = message;
      if (await message.ack()) return { id, data, key };
    }
  }

  /**
   * Pauses the queue. Once this resolves, no more messages are delivered; messages in flight can still be
   * settled.
   */
  pause(queue: string): Promise<void> {
    return this.ask(`pause the queue ${queue}`, queue, ({ store }) => store.pause(queue, true));
  }

  /** Resumes a paused queue. */
  resume(queue: string): Promise<void> {
    return this.ask(`resume the queue ${queue}`, queue, ({ store }) => store.pause(queue, false));
  }

  /** Returns the queue's message counts, including dead letters. */
  inspect(queue: string): Promise<QueueCounts> {
    return this.ask(`inspect the queue ${queue}`, queue, ({ store }) => store.count(queue));
  }

  /** @internal Which queues there are, some in each step. */
  async *names(): AsyncGenerator<readonly string[]> {
    const { store } = this.workshop ?? (await this.start());
    const pages = store.names()[Symbol.asyncIterator]();
    for (;;) {
      const step = await this.runner.server.ask('list the queues', () => pages.next());
      if (step.done) return;
      yield step.value;
    }
  }

  /**
   * Moves dead letters back to the end of their queue, as far as `maxLength` allows, and resets their delivery
   * counts.
   *
   * @returns the number of messages moved
   */
  async redrive(queue: string, options: RedriveOptions = {}): Promise<number> {
    refuseUnknown('option of redrive', options, REDRIVE);
    if (isDead(queue))
      throw new LockConfigurationError(
        `${queue} is a dead-letter queue; pass the name of its source queue to redrive.`,
      );
    const { dead } = await this.inspect(queue);
    const rules = this.plan.of(queue);
    return this.inSlices(Math.min(countOf('max', options.max), dead), (most) =>
      this.ask(`redrive the queue ${queue}`, queue, ({ store }) => store.redrive(rules, most)),
    );
  }

  /**
   * Deletes the messages now in the queue, except those in flight. Works in batches, so a large purge does not
   * block other clients of the server.
   *
   * @returns the number of messages deleted
   */
  async purge(queue: string): Promise<number> {
    const { waiting, delayed } = await this.inspect(queue);
    return this.inSlices(waiting + delayed, (most) =>
      this.ask(`purge the queue ${queue}`, queue, ({ store }) => store.purge(queue, most)),
    );
  }

  /**
   * @throws LockConfigurationError if the lock backend does not support queues, which fails application startup
   */
  async onModuleInit(): Promise<void> {
    await this.start();
  }

  onApplicationBootstrap(): void {
    this.consumers.start();
  }

  /** Closes the queues. By this point, consumers have finished or their grace period has expired. */
  onApplicationShutdown(): void {
    if (this.closing.signal.aborted) return;
    this.closing.abort(
      new LockUnavailableError('the queues are closed because the application has shut down'),
    );
    this.workshop?.close();
    this.office.calls.stop();
  }

  /** The number of messages that this process has received and not yet settled. */
  get held(): number {
    return this.workshop?.keeper.size ?? 0;
  }

  private async takeSome<T>(
    queue: string,
    most: number,
    { wait = 0, visibility, signal, renew = true }: TakeOptions,
  ): Promise<Message<T>[]> {
    const rules = this.plan.of(queue);
    const waitMs = durationMs('wait', wait, WAIT);
    const visibilityMs =
      visibility === undefined ? rules.visibilityMs : durationMs('visibility', visibility, VISIBILITY);
    if (typeof renew !== 'boolean')
      throw new LockConfigurationError(`renew is ${show(renew)}; expected true or false.`);
    if (signal !== undefined && !(signal instanceof AbortSignal))
      throw new LockConfigurationError(`signal is ${show(signal)}; expected an AbortSignal.`);
    const workshop = this.workshop ?? (await this.start());
    const counter = workshop.of(rules);
    const handed = await counter.desk.take({ most, visibilityMs, waitMs, signal, renew });
    return handed.map((one: Handed) => counter.messageOf<T>(one, visibilityMs, renew));
  }

  private async inSlices(count: number, step: (most: number) => Promise<number>): Promise<number> {
    let done = 0;
    while (done < count) {
      const some = await step(Math.min(SLICE, count - done));
      done += some;
      if (some === 0 || done >= count) break;
      // the memory store has no other clients, and a test's clock may be stopped
      if (this.runner.server.kind !== 'memory') await pause(this.office.clock, REST_MS, this.closing.signal);
    }
    return done;
  }

  private async ask<T>(what: string, queue: string, step: (workshop: Workshop) => Promise<T>): Promise<T> {
    this.plan.of(queue);
    const workshop = this.workshop ?? (await this.start());
    return this.runner.server.ask(what, () => step(workshop));
  }

  private nextId(): string {
    return `${this.nonce}-${(++this.pushed).toString(36)}`;
  }

  private start(): Promise<Workshop> {
    const open = async (): Promise<Workshop> => {
      this.closing.signal.throwIfAborted();
      const { runner, office, nonce } = this;
      return (this.workshop = await Workshop.open(runner, office, nonce));
    };
    this.starting ??= open().catch((error: unknown) => {
      this.starting = undefined;
      throw error;
    });
    return this.starting;
  }
}
