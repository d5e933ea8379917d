import { isAbortOf } from '../../common/async/abort.js';
import { describeError } from '../../common/errors/describe-error.js';
import { finishedWithin } from '../../common/time/timeouts.js';
import type { LockEvent } from '../../core/telemetry/events.js';
import { emitHandlerFailure } from '../../runtime/handler-failures.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { MarkedMethod } from '../../nest/discovery/marked-method.js';
import { nestLogSink } from '../../nest/logging/log-sink.js';
import type { Clock } from '../../common/time/clock.js';
import { errorMessage, LockError, quoteWhole } from '../../common/errors/errors.js';
import type { Consumer } from '../consumes.decorator.js';
import { HandlerTimeouts, STUCK_HANDLER_MS } from './handler-timeouts.js';
import { SlotMonitor } from './slot-monitor.js';
import type { Message } from '../receive/message.js';
import { redeliveryDelayMs } from '../input/redelivery-backoff.js';
import type { QueueTelemetry } from '../../runtime/queue-telemetry.js';

type Outcome = Extract<LockEvent, { type: 'message-handled' }>['outcome'];

class HandlerTimeout extends LockError {}

/** Runs `@Consumes` handlers and settles each message according to the result. */
export class HandlerRunner {
  private readonly logger = nestLogSink('QueueService');
  private readonly running = new Map<Message, Promise<Outcome>>();
  private readonly timeouts: HandlerTimeouts;
  private readonly slots = new Map<MarkedMethod<Consumer>, SlotMonitor>();
  private isInterrupted = false;
  /** The number of messages whose handler is running or whose settlement is unconfirmed. */
  private unfinished = 0;
  private onFinished: (() => void) | undefined;

  constructor(
    private readonly lockContext: RuntimeContext,
    private readonly telemetry: QueueTelemetry,
    private readonly clock: Clock,
  ) {
    this.timeouts = new HandlerTimeouts(lockContext.server, clock);
  }

  get isIdle(): boolean {
    return this.running.size === 0;
  }

  /** Resolves when the handlers that are running now have ended. */
  async drain(): Promise<void> {
    await Promise.all(this.running.values());
  }

  /** Aborts the signals of running handlers. Their messages stay hidden until they end or the queues close. */
  interrupt(): void {
    this.isInterrupted = true;
    for (const message of this.running.keys()) message.hold.interrupt();
  }

  /**
   * Resolves when the handler has ended, so that the next receive shares a request with the acknowledgement.
   * Shutdown also waits for the server's confirmation.
   */
  run(method: MarkedMethod<Consumer>, message: Message): Promise<Outcome> {
    // Tracked together, because promises are the main cost of a short handler.
    if (this.unfinished++ === 0)
      void this.lockContext.shutdown.track(
        () =>
          new Promise<void>((resolve) => {
            this.onFinished = resolve;
          }),
      );
    const handled = this.process(method, message);
    this.running.set(message, handled);
    return handled;
  }

  private async process(method: MarkedMethod<Consumer>, message: Message): Promise<Outcome> {
    const { lockContext, clock } = this;
    const { site } = method;
    const { queue, id, deliveries } = message;
    const { tracer } = this.telemetry;
    const startMs = lockContext.events.observed ? clock.now() : undefined;
    let outcome: Outcome;
    let error: unknown;
    message.hold.site = site;
    message.backoffMs = method.note.backoffMs ?? message.backoffMs;
    const freeSlot = this.slotsOf(method).occupy(message.hold);
    try {
      const skipped = await (tracer
        ? tracer.processing(message, () => this.call(method, message))
        : this.call(method, message));
      outcome = skipped === undefined ? 'completed' : 'skipped';
      // a handler that watches its signal may have returned without finishing
      if (this.isInterrupted && message.isSignalUsed) outcome = 'interrupted';
    } catch (thrown) {
      error = thrown;
      outcome = thrown instanceof HandlerTimeout ? 'timed-out' : 'failed';
      if (this.isInterrupted) outcome = 'interrupted';
      this.logFailure(site, message, error);
      this.emitFailure(site, message, error);
    }
    freeSlot();
    const settled = message.ended ? undefined : this.settle(message, outcome, error);
    this.running.delete(message);
    if (startMs !== undefined) {
      const durationMs = clock.now() - startMs;
      lockContext.events.alert({
        type: 'message-handled',
        queue,
        id,
        site,
        deliveries,
        outcome,
        durationMs,
        error,
      });
    }
    if (!settled) this.finish();
    settled?.then(this.finish, (cause: unknown) => {
      lockContext.log.warn(
        `${site} could not settle message ${id} of queue ${queue}, so it may be redelivered: ${errorMessage(cause)}`,
        cause,
      );
      this.finish();
    });
    return outcome;
  }

  private slotsOf(method: MarkedMethod<Consumer>): SlotMonitor {
    let monitor = this.slots.get(method);
    if (!monitor) {
      // A class that is provided twice has two consumers with one label.
      const problemName = `queue consumer ${method.site} ${this.slots.size}`;
      monitor = new SlotMonitor(this.lockContext, this.logger, method, problemName);
      this.slots.set(method, monitor);
    }
    return monitor;
  }

  private logFailure(site: string, message: Message, thrown: unknown): void {
    const { id, queue, deliveries } = message;
    const { error, stack } = describeError(thrown);
    const line = `${site} failed to process message ${id} of queue ${queue} (delivery ${deliveries}): ${quoteWhole(error)}`;
    if (this.isInterrupted || wasStopped(message, thrown)) this.lockContext.log.warn(line);
    else this.logger.error(line, stack);
  }

  private emitFailure(site: string, message: Message, error: unknown): void {
    if (wasStopped(message, error)) return;
    emitHandlerFailure(this.lockContext, { kind: 'consumer', site, error });
  }

  private readonly finish = (): void => {
    if (--this.unfinished === 0) this.onFinished?.();
  };

  private call(
    { call, callUntil, note, site }: MarkedMethod<Consumer>,
    message: Message,
  ): Promise<string | undefined> {
    const { timeoutMs } = note;
    if (timeoutMs === undefined) return call(message);
    // Not the message's signal: an Observable cut short by a loss or by shutdown would count as completed.
    const timeout = new AbortController();
    const result = callUntil(timeout.signal, message);
    const handling = finishedWithin(this.clock, timeoutMs, result);
    // A handler within its timeout is healthy, however long that is.
    message.hold.isKnownToLast = true;
    if (timeoutMs > STUCK_HANDLER_MS) void this.timeouts.watch(message.queue, timeoutMs, handling);
    return handling.then((hasSettled) => {
      if (hasSettled) return result;
      const error = new HandlerTimeout(`${site} exceeded its timeout of ${timeoutMs} ms.`);
      message.hold.interrupt(error);
      timeout.abort(error);
      // The delivery has failed by now, but a handler that ignores its signal may still throw an error of its own.
      result.catch((late: unknown) => this.emitFailure(site, message, late));
      throw error;
    });
  }

  private settle(message: Message, outcome: Outcome, error: unknown): Promise<boolean> | undefined {
    if (outcome === 'completed') return message.settle('ack');
    if (outcome === 'skipped' || outcome === 'interrupted') {
      message.requeue();
      return undefined;
    }
    const delayMs = redeliveryDelayMs(message.backoffMs, message.deliveries);
    return message.settle('nack', delayMs, error);
  }
}

/** Whether the error comes from the handler's timeout or signal, and not from its own code. */
function wasStopped({ hold }: Message, error: unknown): boolean {
  return error instanceof HandlerTimeout || isAbortOf(hold.signal, error);
}
