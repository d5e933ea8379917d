import type { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/clock.js';
import type { LockEvent } from '../../core/events.js';
import type { LogLines } from './log-lines.js';
import { Paced } from './paced.js';

/** Signs of trouble that are closer together than that come from one outage. */
const SAME_TROUBLE_MS = 30_000;
/** Below that nobody cares how long it took. */
const WORTH_TELLING_MS = 1_000;

/**
 * Tells when lock servers go away, and how long it took until they were back: each once, however many notice it. What
 * only follows from that is in the debug log.
 */
export class Outage {
  /** The first sign of the present trouble, and the last one. */
  private sinceMs = 0;
  private lastSignAtMs = -Infinity;
  /** When a connection was last said to be broken; and since when one is that nobody has heard the end of. */
  private saidAtMs = -Infinity;
  private brokenSinceMs: number | undefined;
  private readonly downSinceMs = new Map<string, number>();
  /** Of several servers that went away, or came back, in one moment. */
  private readonly gone: string[] = [];
  private readonly back: string[] = [];
  private readonly paced: Paced;

  constructor(
    private readonly clock: Clock,
    private readonly logger: LogLines,
  ) {
    this.paced = new Paced(clock, 0, 0, () => this.write());
  }

  /** The lock server did not confirm something. Such come in streams, and the first one says what is the matter. */
  unconfirmed(message: string): void {
    const isFirst = this.clock.now() - this.lastSignAtMs >= SAME_TROUBLE_MS;
    this.notice();
    if (isFirst) this.logger.warn(message);
    else this.logger.debug(message);
  }

  /** Nothing is left to be confirmed: what comes next is something new, unless a server is down still. */
  settled(): void {
    if (this.downSinceMs.size === 0) this.lastSignAtMs = -Infinity;
  }

  /** A connection broke, or could not be made. */
  broken({ message, node }: BackendError): void {
    const nowMs = this.clock.now();
    const sinceMs = this.notice();
    // one that breaks again and again would fill the log; a server that stays away is told of by `nodeDown`
    if (nowMs - this.saidAtMs < SAME_TROUBLE_MS || this.downSinceMs.has(node ?? ''))
      return this.logger.debug(message);
    this.saidAtMs = nowMs;
    this.brokenSinceMs ??= sinceMs;
    if (node !== undefined) this.downSinceMs.set(node, sinceMs);
    this.logger.warn(message);
  }

  nodeDown({ node, role, error }: Extract<LockEvent, { type: 'node-down' }>): void {
    const sinceMs = this.notice();
    if (this.downSinceMs.has(node)) return;
    this.downSinceMs.set(node, sinceMs);
    this.gone.push(`${node} (${role}) is down: ${error}`);
    this.paced.due();
  }

  nodeUp({ node, role }: Extract<LockEvent, { type: 'node-up' }>): void {
    const sinceMs = this.downSinceMs.get(node);
    this.downSinceMs.delete(node);
    this.brokenSinceMs = undefined;
    this.back.push(`${node} (${role}) is up again${this.since(sinceMs)}`);
    this.paced.due();
  }

  /** All servers are up. */
  end(): void {
    const { brokenSinceMs } = this;
    this.brokenSinceMs = undefined;
    this.downSinceMs.clear();
    if (brokenSinceMs !== undefined)
      this.logger.log(`The lock server is responding again${this.since(brokenSinceMs)}.`);
  }

  private write(): void {
    const [gone, back] = [this.gone.splice(0), this.back.splice(0)];
    if (gone.length > 0) this.logger.warn(`The lock server ${gone.join('; the lock server ')}`);
    if (back.length > 0) this.logger.log(`The lock server ${back.join('; the lock server ')}.`);
  }

  /** A sign of trouble; since when there are such. */
  private notice(): number {
    const nowMs = this.clock.now();
    if (nowMs - this.lastSignAtMs >= SAME_TROUBLE_MS) this.sinceMs = nowMs;
    this.lastSignAtMs = nowMs;
    return this.sinceMs;
  }

  private since(startMs = Infinity): string {
    const tookMs = this.clock.now() - startMs;
    return tookMs < WORTH_TELLING_MS ? '' : `, after ${Math.round(tookMs / 100) / 10} s`;
  }
}
