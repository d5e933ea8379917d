import type { GuardRunner } from '../locks/guard-runner.js';
import { fleetingMethods, markedMethods, type MarkedMethod } from '../locks/marked-method.js';
import type { NestProviders } from '../locks/nest-providers.js';
import { pause } from '../core/bounded.js';
import type { Duration } from '../seam/duration.js';
import { errorMessage, quote } from '../seam/errors.js';
import { CONSUMERS, type Consumer } from './consumes.decorator.js';
import type { Message } from './message.js';

/** Before a message that failed is tried again: at first, and at most. */
const FIRST_DELAY_MS = 1_000;
const LONGEST_DELAY_MS = 3_600_000;
/** After the server did not say whether there is a message. */
const PAUSE_MS = 1_000;

/** Where messages come from. */
interface Source {
  take(
    queue: string,
    options: { readonly wait: number; readonly signal: AbortSignal; readonly visibility?: Duration },
  ): Promise<Message | null>;
}

/** The methods of an application that consume queues. */
export class Consumers {
  private isStarted = false;

  constructor(
    private readonly queues: Source,
    private readonly runner: GuardRunner,
    private readonly providers: NestProviders | undefined,
    private readonly name: string | undefined,
  ) {}

  start(): void {
    if (!this.providers || this.isStarted) return;
    this.isStarted = true;
    for (const method of markedMethods<Consumer>(CONSUMERS, this.providers)) {
      if (method.note.locks !== this.name) continue;
      for (let nth = 0; nth < method.note.concurrency; nth++) void this.consume(method);
    }
    for (const { site, note } of fleetingMethods<Consumer>(CONSUMERS, this.providers)) {
      if (note.locks !== this.name) continue;
      this.runner.warn(
        `${site} receives no messages because its provider is request-scoped or transient. Put @Consumes on a singleton provider.`,
      );
    }
  }

  /** One message after another, until the application closes. */
  private async consume(method: MarkedMethod<Consumer>): Promise<void> {
    const { work } = this.runner;
    const { clock } = this.runner.server.settings;
    const { queue, visibility } = method.note;
    const { closing } = work;
    const options = { wait: Infinity, signal: closing, ...(visibility !== undefined && { visibility }) };
    while (!closing.aborted) {
      try {
        const message = await this.queues.take(queue, options);
        // one whose time was over before it came is somebody else's
        if (!message || message.signal.aborted) continue;
        if (closing.aborted) message.handBack();
        else await this.handle(method, message);
      } catch (error) {
        if (closing.aborted) return;
        this.runner.warn(`${method.site} cannot consume the queue ${queue}: ${errorMessage(error)}`, error);
        await pause(clock, PAUSE_MS, closing);
      }
    }
  }

  /** Resolves when the method has; the end of the application waits until the server knows of it too. */
  private async handle({ site, call }: MarkedMethod<Consumer>, message: Message): Promise<void> {
    const { work } = this.runner;
    let isSkipped = false;
    let finish = (): void => undefined;
    const worked = new Promise<void>((resolve) => {
      finish = resolve;
    });
    void work.run(async () => {
      let ended: Promise<boolean> | undefined;
      try {
        isSkipped = (await call(message)) !== undefined;
        if (isSkipped && !message.ended) message.handBack();
        if (!message.ended) ended = message.ack();
      } catch (error) {
        this.tell(site, message, error);
        if (!message.ended) ended = message.nack({ delay: this.delayMs(message) });
      }
      // what follows asks for the next message, in the same step
      finish();
      await ended?.catch((error: unknown) => this.tell(site, message, error));
    });
    await worked;
    // lets an instance that can run the handler receive the message
    if (isSkipped) await pause(this.runner.server.settings.clock, this.runner.spread(PAUSE_MS), work.closing);
  }

  /** Twice as long each time, and another one for each message. */
  private delayMs({ deliveries }: Message): number {
    const longestMs = Math.min(FIRST_DELAY_MS * 2 ** (deliveries - 1), LONGEST_DELAY_MS);
    return Math.round(this.runner.spread(longestMs));
  }

  private tell(site: string, { queue, id, deliveries }: Message, error: unknown): void {
    this.runner.warn(
      `${site} failed to process message ${id} of queue ${queue} (delivery ${deliveries}): ${quote(errorMessage(error))}`,
    );
  }
}
