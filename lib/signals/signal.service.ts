import {
  Injectable,
  type BeforeApplicationShutdown,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { checkSignal, refuseUnknown } from '../core/options.js';
import { StandsFor } from '../locks/class-tokens.js';
import { RUNNER, type GuardRunner } from '../locks/guard-runner.js';
import type { LockService } from '../locks/lock.service.js';
import type { NestProviders } from '../locks/nest-providers.js';
import { runnerOf } from '../locks/runner-of.js';
import { durationMs, type Duration, type DurationLimits } from '../seam/duration.js';
import { LockKeyError, LockTimeoutError, show } from '../seam/errors.js';
import { Exchange } from './exchange.js';
import { dataText } from './signal-data.js';
import { SignalMethods } from './signal-methods.js';
import { checkName, checkPattern } from './signal-name.js';
import { signalServiceToken } from './signal.tokens.js';
import type { Signal, WaitTerms } from './wait.js';

/** The options of a wait. */
export interface SignalWaitOptions {
  /**
   * How long to wait: 0 is a look at what is remembered, `Infinity` is without end. Default: the `wait` of the lock
   * module ('5s').
   */
  readonly timeout?: Duration;
  /** Gives up waiting when it aborts. */
  readonly signal?: AbortSignal;
}

/** The options of `SignalService.broadcast`. */
export interface BroadcastOptions {
  /** For how long those who begin to wait later get it as well; the last one of a name counts. Default 0, at most a day. */
  readonly remember?: Duration;
}

const DAY_MS = 86_400_000;
const TIMEOUT: DurationLimits = { minMs: 0, maxMs: 30 * DAY_MS, endless: true };
const REMEMBER: DurationLimits = { minMs: 0, maxMs: DAY_MS };
const WAIT_OPTIONS: ReadonlySet<string> = new Set(['timeout', 'signal']);
const BROADCAST_OPTIONS: ReadonlySet<string> = new Set(['remember']);

/**
 * Signals between processes: some wait for a name, others send it. Who does not wait at that moment does not get it, unless
 * it is remembered, and nobody gets it twice. What must not be lost belongs into a queue.
 */
@StandsFor(signalServiceToken())
@Injectable()
export class SignalService
  implements OnModuleInit, OnApplicationBootstrap, OnModuleDestroy, BeforeApplicationShutdown
{
  private readonly guards: GuardRunner;
  private readonly exchange: Exchange;
  private methods: SignalMethods | undefined;

  /** `SignalModule` makes these; by hand it is for tests. */
  constructor(private readonly locks: LockService) {
    this.guards = runnerOf(locks);
    this.exchange = new Exchange(this.guards.server);
  }

  /**
   * @internal Serves the methods with `@OnSignal`.
   *
   * @param name of the lock service
   */
  serve(providers: NestProviders, name: string | undefined): this {
    this.methods = new SignalMethods(providers, name, this.exchange, this.guards);
    return this;
  }

  /**
   * Waits for one signal.
   *
   * @param name as in 'order.12', or a pattern in which `*` stands for one part: 'order.*'
   * @throws LockTimeoutError when it does not come in time
   * @throws LockUnavailableError when it may have been missed, or nobody knows
   * @throws the reason of `signal` when that aborts first
   */
  async wait<T = unknown>(name: string, options: SignalWaitOptions = {}): Promise<Signal<T>> {
    const signals = await this.exchange.wait([checkPattern(name)], false, this.terms(options));
    return signals[0] as Signal<T>;
  }

  /** The same, with null when it does not come in time. */
  async tryWait<T = unknown>(name: string, options: SignalWaitOptions = {}): Promise<Signal<T> | null> {
    try {
      return await this.wait<T>(name, options);
    } catch (error) {
      if (error instanceof LockTimeoutError) return null;
      throw error;
    }
  }

  /** Waits for the first signal that has one of these names. */
  async waitAny<T = unknown>(names: readonly string[], options: SignalWaitOptions = {}): Promise<Signal<T>> {
    const [first] = await this.exchange.wait(patternsIn(names), false, this.terms(options));
    return first as Signal<T>;
  }

  /** Waits until each of these names has had a signal, and resolves with these in the order of the names. */
  async waitAll<T = unknown>(
    names: readonly string[],
    options: SignalWaitOptions = {},
  ): Promise<Signal<T>[]> {
    const signals = await this.exchange.wait(patternsIn(names), true, this.terms(options));
    return [...signals] as Signal<T>[];
  }

  /**
   * Sends a signal to all who wait for it, in every process.
   *
   * @param data any JSON value of at most 64 KiB
   * @returns how many it has reached, waits and methods with `@OnSignal`; those who have not said so within `callTimeout`
   *   are not among them, and may get it all the same
   * @throws LockUnavailableError when it may not have been sent
   */
  async broadcast(name: string, data: unknown = null, options: BroadcastOptions = {}): Promise<number> {
    refuseUnknown('option of broadcast', options, BROADCAST_OPTIONS);
    const rememberMs = durationMs('remember', options.remember ?? 0, REMEMBER);
    const checked = checkName(name);
    return this.exchange.toAll({ name: checked, data: dataText(checked, data), rememberMs });
  }

  /**
   * Sends a signal to one of those who wait for it, in whatever process. When that one has died or left, another one gets it.
   *
   * @param data any JSON value of at most 64 KiB
   * @returns whether somebody has it
   * @throws LockUnavailableError when nobody knows
   */
  async unicast(name: string, data: unknown = null): Promise<boolean> {
    const checked = checkName(name);
    return this.exchange.toOne({ name: checked, data: dataText(checked, data), rememberMs: 0 });
  }

  /** @throws LockConfigurationError when there are no signals on the server of the locks */
  async onModuleInit(): Promise<void> {
    // what tests provide in the place of a lock service is no reason not to come up
    if (RUNNER in this.locks) await this.exchange.open();
  }

  onApplicationBootstrap(): void {
    this.methods?.start();
  }

  /** No more signals for methods; those that run may end. */
  async onModuleDestroy(): Promise<void> {
    this.methods?.stop();
    await this.guards.windDown(() => this.guards.work.drain());
  }

  /** Before the HTTP server closes, which would wait for all who wait here. */
  beforeApplicationShutdown(): Promise<void> {
    return this.stop();
  }

  /** Ends all waits, and leaves nothing on the server. */
  stop(): Promise<void> {
    return this.exchange.close();
  }

  private terms(options: SignalWaitOptions): WaitTerms {
    refuseUnknown('option of a wait', options, WAIT_OPTIONS);
    const { timeout } = options;
    const { waitMs, callTimeoutMs } = this.guards.server.settings;
    return {
      lookMs: callTimeoutMs,
      timeoutMs: timeout === undefined ? waitMs : durationMs('timeout', timeout, TIMEOUT),
      signal: checkSignal(options.signal),
    };
  }
}

function patternsIn(names: unknown): readonly string[] {
  if (!Array.isArray(names) || names.length === 0)
    throw new LockKeyError(`The names to wait for are ${show(names)}; give a list with one at least.`);
  return Array.from(names, checkPattern);
}
