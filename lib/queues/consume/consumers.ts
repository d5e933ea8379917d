/** The receive loops of `@Consumes` methods. */
import { CombinedSignal, onceAborted } from '../../common/async/abort.js';
import { pause } from '../../common/time/timeouts.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { markedMethods, type MarkedMethod } from '../../nest/discovery/marked-method.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import type { Clock } from '../../common/time/clock.js';
import type { Duration } from '../../common/input/duration.js';
import { errorMessage } from '../../common/errors/errors.js';
import { AttemptIsolation } from './attempt-isolation.js';
import { CONSUMERS, type Consumer } from '../consumes.decorator.js';
import { HandlerRunner } from './handler-runner.js';
import type { Message } from '../receive/message.js';
import { PrefetchBuffer } from './prefetch-buffer.js';
import { withJitter } from '../../common/time/backoff.js';
import type { QueueTelemetry } from '../../runtime/queue-telemetry.js';

/** The delay after an error or a skipped message. */
const PAUSE_MS = 1_000;

interface MessageSource {
  take(
    queue: string,
    options: { readonly wait: number; readonly signal: AbortSignal; readonly visibility?: Duration },
  ): Promise<Message | null>;
  prefetchInto(buffer: PrefetchBuffer, queue: string, visibility: Duration | undefined): void;
  /** Waits, for a limited time, until pending requests are confirmed. */
  flush(): Promise<void>;
}

/** Runs one loop per concurrency slot of each `@Consumes` method, from bootstrap to shutdown. */
export class Consumers {
  private isStarted = false;
  private readonly clock: Clock;
  private readonly handlers: HandlerRunner;
  private readonly isolation: AttemptIsolation;

  /** @param closed aborts when the queue service has closed */
  constructor(
    private readonly queues: MessageSource,
    private readonly lockContext: RuntimeContext,
    telemetry: QueueTelemetry,
    private readonly closed: AbortSignal,
    private readonly providers: NestProviders | undefined,
    private readonly name: string | undefined,
  ) {
    const { clock } = lockContext.server.settings;
    // the time limit of a hung handler must not keep the process alive after shutdown
    this.clock = { now: () => clock.now(), setTimer: (callback, ms) => clock.setTimer(callback, ms, true) };
    this.handlers = new HandlerRunner(lockContext, telemetry, this.clock);
    this.isolation = new AttemptIsolation(this.clock);
  }

  start(): void {
    if (!this.providers || this.isStarted) return;
    this.isStarted = true;
    const { startup, shutdown } = this.lockContext;
    const all = [...markedMethods<Consumer>(CONSUMERS, this.providers)];
    const methods = all.filter(({ note }) => note.locks === this.name);
    if (methods.length === 0) return;
    const stopped = new CombinedSignal([shutdown.closing, this.closed]).signal;
    onceAborted(shutdown.drained, () => this.handlers.interrupt());
    startup.afterBootstrap(() => {
      for (const method of methods) this.startSlots(method, stopped);
    }, '@Consumes');
  }

  private startSlots(method: MarkedMethod<Consumer>, stopped: AbortSignal): void {
    try {
      // fails if a guard has no service, which would dead-letter every message
      method.eligibility();
    } catch (error) {
      const problem = `${method.site} cannot consume the queue ${method.note.queue}: ${errorMessage(error)}`;
      this.lockContext.log.warn(problem);
      return this.lockContext.server.problems.report(problem, problem);
    }
    const { concurrency, prefetch } = method.note;
    const buffer = prefetch ? new PrefetchBuffer(prefetch, (error) => this.warn(method, error)) : undefined;
    for (let slot = 0; slot < concurrency; slot++) void this.runSlot(method, buffer, stopped);
  }

  private warn({ site, note }: MarkedMethod<Consumer>, error: unknown): void {
    this.lockContext.log.warn(
      `${site} cannot consume the queue ${note.queue}: ${errorMessage(error)}`,
      error,
    );
  }

  /** Consumes whenever this instance is eligible and no attempt is isolated. */
  private async runSlot(
    method: MarkedMethod<Consumer>,
    buffer: PrefetchBuffer | undefined,
    stopped: AbortSignal,
  ): Promise<void> {
    while (!stopped.aborted) {
      let suspended: CombinedSignal | undefined;
      try {
        const terms = await Promise.all(method.eligibility().map((guard) => guard.wait(stopped)));
        await this.isolation.ended;
        suspended = new CombinedSignal([stopped, this.isolation.signal, ...terms]);
        if (buffer) onceAborted(suspended.signal, () => buffer.release());
        await this.consume(method, buffer, suspended.signal, [stopped, ...terms]);
      } catch (error) {
        if (stopped.aborted || error === suspended?.signal.reason) continue;
        this.warn(method, error);
        await pause(this.clock, PAUSE_MS, stopped);
      } finally {
        suspended?.end();
      }
    }
  }

  /**
   * Handles one message after another until `suspended` aborts.
   *
   * @param limits the causes of `suspended` other than an isolation
   */
  private async consume(
    method: MarkedMethod<Consumer>,
    buffer: PrefetchBuffer | undefined,
    suspended: AbortSignal,
    limits: readonly AbortSignal[],
  ): Promise<void> {
    while (!suspended.aborted) {
      if (buffer?.nextTurn) {
        await buffer.nextTurn;
        continue;
      }
      let message: Message | null | undefined = buffer?.shift();
      if (!message && buffer) this.queues.prefetchInto(buffer, method.note.queue, method.note.visibility);
      message ??= await this.receive(method, Infinity, suspended);
      if (!message) continue;
      if (suspended.aborted || message.isLost) message.requeue();
      else if (message.needsIsolation) await this.isolate(method, message, limits);
      else if ((await this.handlers.run(method, message)) === 'skipped') {
        // Otherwise this process would prefetch the skipped message again at once.
        buffer?.release();
        await this.pauseAfterSkip(suspended);
      }
    }
  }

  private async isolate(
    method: MarkedMethod<Consumer>,
    suspect: Message,
    limits: readonly AbortSignal[],
  ): Promise<void> {
    const { handlers, queues } = this;
    const limit = new CombinedSignal(limits);
    const { signal } = limit;
    // A running handler could crash during the wait. The message keeps its position, so it is normally next.
    if (!handlers.isIdle) suspect.requeue();
    const drain = (): Promise<void> => handlers.drain().then(() => queues.flush());
    const attempt = async (): Promise<void> => {
      if (suspect.ended && signal.aborted) return;
      const message = suspect.ended ? await this.receive(method, 0, signal) : suspect;
      if (!message) return;
      if (signal.aborted || message.isLost) return message.requeue();
      this.lockContext.log.warn(
        `${method.site} handles message ${message.id} of queue ${message.queue} alone, because a last attempt follows a crash or visibility timeout. The other consumers of this process wait.`,
      );
      if ((await handlers.run(method, message)) === 'skipped') await this.pauseAfterSkip(signal);
      // the next handler must not crash before this result is stored
      await queues.flush();
    };
    await this.isolation.run(drain, attempt).finally(() => limit.end());
  }

  private receive(
    { note }: MarkedMethod<Consumer>,
    wait: number,
    signal: AbortSignal,
  ): Promise<Message | null> {
    const { queue, visibility } = note;
    return this.queues.take(
      queue,
      visibility === undefined ? { wait, signal } : { wait, signal, visibility },
    );
  }

  /** Lets an instance that can run the handler receive a skipped message. */
  private pauseAfterSkip(signal: AbortSignal): Promise<void> {
    return pause(this.clock, withJitter(PAUSE_MS), signal);
  }
}
