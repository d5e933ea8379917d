/** Destroys connections that stop responding for about five seconds; TCP alone would wait for minutes. */
import type { Clock, Timer } from '../../../common/clock.js';
import type { RedisNode } from './redis-client.js';

const CHECK_INTERVAL_MS = 1000;
/** Counts checks, not time, so that a blocked process reads its pending replies before giving up. */
const MAX_STALLED_CHECKS = 5;

interface SocketSample {
  readonly stream: RedisNode['stream'];
  readonly read: number;
  readonly written: number;
  stalledChecks: number;
}

/** Samples socket byte counters. The driver's `socketTimeout` would cost a timer and a listener per request. */
export class StalledConnectionMonitor {
  private timer: Timer | undefined;
  private readonly samples = new WeakMap<RedisNode, SocketSample>();

  constructor(
    private readonly connections: () => readonly RedisNode[],
    private readonly clock: Clock,
  ) {
    this.arm();
  }

  stop(): void {
    this.timer?.clear();
  }

  private arm(): void {
    this.timer = this.clock.setTimer(() => this.checkAll(), CHECK_INTERVAL_MS, true);
  }

  private checkAll(): void {
    this.arm();
    for (const connection of this.connections()) this.check(connection);
  }

  private check(connection: RedisNode): void {
    const { stream } = connection;
    if (!stream) return;
    const sample = this.samples.get(connection);
    if (!sample || stream !== sample.stream || stream.bytesRead !== sample.read) {
      const seen = { stream, read: stream.bytesRead, written: stream.bytesWritten, stalledChecks: 0 };
      this.samples.set(connection, seen);
    } else if (expectsReply(connection, sample) && ++sample.stalledChecks === MAX_STALLED_CHECKS) {
      stream.destroy(new Error('the server has not responded for five seconds'));
    }
  }
}

/** A handshake counts too: it may have been written before the first sample, and nothing follows it. */
function expectsReply({ status, stream }: RedisNode, { written }: SocketSample): boolean {
  return status === 'connect' || stream?.bytesWritten !== written;
}
