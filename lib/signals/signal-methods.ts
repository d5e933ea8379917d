import { AsyncResource } from 'node:async_hooks';
import type { GuardRunner } from '../locks/guard-runner.js';
import { fleetingMethods, markedMethods, type MarkedMethod } from '../locks/marked-method.js';
import type { NestProviders } from '../locks/nest-providers.js';
import { errorMessage, quote } from '../seam/errors.js';
import type { Waiting } from './crowd.js';
import type { Exchange } from './exchange.js';
import type { Letter } from './letter.js';
import { ON_SIGNAL, type OnSignalNote } from './on-signal.decorator.js';
import { valuesIn } from './signal-name.js';
import { signalOf } from './wait.js';
import { settledWithin } from '../core/bounded.js';
import { onceAborted } from '../core/abort.js';

/** A remembered signal comes once more when the server had forgotten that this method waits. */
const MOST_HEARD = 1_000;

/** The methods of providers that want signals. */
export class SignalMethods {
  private listeners: readonly SignalMethod[] = [];
  /** They run in nobody's request, whoever was the last to use the connection. */
  private readonly root = new AsyncResource('nestjs-interlock.signals');

  constructor(
    private readonly providers: NestProviders,
    private readonly locks: string | undefined,
    private readonly exchange: Exchange,
    private readonly guards: GuardRunner,
  ) {}

  /** Resolves when the server knows the subscriptions, so that a signal sent right after bootstrap is received. */
  async start(): Promise<void> {
    const methods = [...markedMethods<OnSignalNote>(ON_SIGNAL, this.providers)];
    this.listeners = methods
      .filter(({ note }) => note.locks === this.locks)
      .map((method) => new SignalMethod(method, this.guards, this.root));
    for (const listener of this.listeners) this.exchange.join(listener);
    for (const { site, note } of fleetingMethods<OnSignalNote>(ON_SIGNAL, this.providers)) {
      if (note.locks !== this.locks) continue;
      this.guards.warn(
        `${site} receives no signals because its provider is request-scoped or transient. Put @OnSignal on a singleton provider.`,
      );
    }
    if (this.listeners.length === 0) return;
    // shutdown would not wait for a handler that starts after draining has begun
    onceAborted(this.guards.work.closing, () => this.stop());
    const { clock, callTimeoutMs } = this.guards.server.settings;
    await settledWithin(clock, callTimeoutMs, Promise.all(this.listeners.map(({ attempted }) => attempted)));
  }

  stop(): void {
    for (const listener of this.listeners) this.exchange.leave(listener);
    this.listeners = [];
  }
}

class SignalMethod implements Waiting {
  readonly lasts = true;
  private markAttempted: () => void = () => undefined;
  /** Resolves after the first attempt to subscribe, successful or not. */
  readonly attempted = new Promise<void>((resolve) => {
    this.markAttempted = resolve;
  });
  private readonly heard = new Set<string>();

  constructor(
    private readonly method: MarkedMethod<OnSignalNote>,
    private readonly guards: GuardRunner,
    private readonly root: AsyncResource,
  ) {}

  get pattern(): string {
    return this.method.note.pattern;
  }

  hear(letter: Letter): boolean {
    if (this.heard.has(letter.id)) return false;
    this.heard.add(letter.id);
    if (this.heard.size > MOST_HEARD) this.heard.delete(this.heard.values().next().value ?? '');
    this.root.runInAsyncScope(() => void this.guards.work.run(() => this.call(letter)));
    return true;
  }

  looked(): void {
    this.markAttempted();
  }

  unanswered(): void {
    this.markAttempted();
  }

  fail(error: Error): void {
    this.markAttempted();
    this.guards.warn(`${this.method.site} may have missed signals: ${error.message}`, error);
  }

  private async call(letter: Letter): Promise<void> {
    const { site, note, call } = this.method;
    const values = valuesIn(note.pattern, letter.name).filter((_, index) => note.isNamed[index]);
    try {
      await call(signalOf(letter), ...values);
    } catch (error) {
      this.guards.warn(
        `${site} failed to handle the signal ${quote(letter.name)}: ${errorMessage(error)}`,
        error,
      );
    }
  }
}
