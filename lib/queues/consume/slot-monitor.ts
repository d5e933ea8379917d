import type { Timer } from '../../common/time/clock.js';
import type { MarkedMethod } from '../../nest/discovery/marked-method.js';
import type { LogSink } from '../../nest/logging/log-sink.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { Consumer } from '../consumes.decorator.js';
import type { MessageLease } from '../receive/visibility-renewer.js';

/** A handler that obeys its signal ends well within this time. */
const GRACE_MS = 10_000;

/**
 * Reports a consumer whose slots are all occupied by the handlers of lost messages. They keep their slots so that
 * `concurrency` holds, but the server has no message in flight for them, so only this process knows why it has stopped.
 */
export class SlotMonitor {
  private readonly lost = new Set<MessageLease>();
  private timer: Timer | undefined;

  /** @param problemName unique among the health problems of the lock service */
  constructor(
    private readonly context: RuntimeContext,
    private readonly logger: LogSink,
    private readonly method: MarkedMethod<Consumer>,
    private readonly problemName: string,
  ) {}

  /** @returns a function to call when the handler has left its slot */
  occupy(hold: MessageLease): () => void {
    const onLoss = (): void => {
      if (this.lost.add(hold).size === this.method.note.concurrency)
        this.timer = this.context.clock.setTimer(() => this.report(), GRACE_MS, true);
    };
    hold.onLoss(onLoss);
    return () => {
      hold.offLoss(onLoss);
      if (!this.lost.delete(hold)) return;
      this.timer?.clear();
      this.timer = undefined;
      this.context.server.problems.clear(this.problemName);
    };
  }

  private report(): void {
    const { shutdown, server } = this.context;
    // A shutdown takes the messages of all unfinished handlers, and no slot is needed any more.
    if (shutdown.closing.aborted) return;
    const { site, note } = this.method;
    const timeout = note.timeoutMs === undefined ? 'a timeout' : 'a shorter timeout';
    const problem = `${site} receives no messages of the queue ${note.queue} on this instance: all its slots (concurrency ${note.concurrency}) are occupied by handlers that have not returned ${GRACE_MS / 1_000} s after their messages were rejected or lost. Restart this instance if they hang, and set ${timeout} on @Consumes, which frees the slot of a hung handler.`;
    this.logger.error(problem);
    server.problems.report(this.problemName, problem);
  }
}
