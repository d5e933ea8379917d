import type { LockEvent } from '../../core/telemetry/events.js';
import type { Clock } from '../../common/time/clock.js';
import { quote, quoteWhole } from '../../common/errors/errors.js';
import type { LogSink } from './log-sink.js';
import { LogThrottle } from './log-throttle.js';

const WINDOW_MS = 5_000;
const MAX_LINES = 10;
const SUMMARIES = {
  'message-dead': 'were dead-lettered',
  'message-lost': 'were lost by their consumer',
  'message-held-long': 'have been held for many times their visibility timeout',
} as const;

type LoggedEvent = Extract<LockEvent, { type: keyof typeof SUMMARIES }>;

/** Logs problems with queue messages. Of a burst in one queue, it logs the first few and counts the rest. */
export class MessageLogger {
  private readonly counts = new Map<string, { readonly first: LoggedEvent; count: number }>();
  private readonly window: LogThrottle;

  constructor(
    clock: Clock,
    private readonly logger: LogSink,
  ) {
    this.window = new LogThrottle(clock, WINDOW_MS, 0, () => this.summarize());
  }

  add(event: LoggedEvent): void {
    const id = `${event.type} ${event.queue}`;
    const burst = this.counts.getOrInsertComputed(id, () => ({ first: event, count: 0 }));
    if (++burst.count <= MAX_LINES) this.logger.warn(describe(event));
    this.window.schedule();
  }

  close(): void {
    this.window.flush();
  }

  private summarize(): void {
    for (const { first, count } of this.counts.values())
      if (count > MAX_LINES)
        this.logger.warn(
          `${count - MAX_LINES} more messages ${SUMMARIES[first.type]} in queue ${first.queue}; each has a ${first.type} event.`,
        );
    this.counts.clear();
  }
}

/** Any other reason is the text that was passed to `reject`. */
function causeOf({ reason, deliveries }: Extract<LoggedEvent, { type: 'message-dead' }>): string {
  const attempt = deliveries === 1 ? 'its only attempt' : `the last of its ${deliveries} attempts`;
  switch (reason) {
    case 'nack':
      return `${attempt} failed`;
    case 'timeout':
      return `its consumer crashed or exceeded the visibility timeout in ${attempt}`;
    case 'expired':
      return 'its ttl ended before a consumer received it';
    case 'rejected':
      return 'it was rejected';
    default:
      return `it was rejected as ${quote(reason)}`;
  }
}

function describe(event: LoggedEvent): string {
  const message = `message ${event.id} of queue ${event.queue}`;
  switch (event.type) {
    case 'message-dead':
      return `The ${message} was dead-lettered because ${causeOf(event)}${event.error === undefined ? '' : `: ${quoteWhole(event.error)}`}. Fix the cause, then call retryDead or redrive.`;
    case 'message-lost':
      return `${event.site ?? 'A consumer'} has lost a message. ${event.error.message}`;
    case 'message-held-long':
      return `${event.site ?? 'A consumer'} has held ${message} for ${Math.round(event.heldMs)} ms, many times its visibility timeout. ${event.site ? 'If the handler hangs, set timeout on @Consumes' : 'Settle each message with ack, nack or reject'}.`;
  }
}
