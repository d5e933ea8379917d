/** Destroys connections that stop responding; TCP alone would wait for minutes. */
import type { Clock, Timer } from '../../../common/time/clock.js';
import { hasPendingCommands } from './driver-internals.js';
import type { RedisNode } from './redis-client.js';

const CHECK_INTERVAL_MS = 500;
/** A subscriber sends nothing, so only a heartbeat reveals that its connection is dead. This is one every 5 s. */
const CHECKS_PER_HEARTBEAT = 10;
/** A larger request may still be on its way over a slow link, and gets at least `UPLOAD_LIMIT_MS`. */
const SMALL_REQUEST_BYTES = 256 * 1_024;
const UPLOAD_LIMIT_MS = 5_000;

interface SocketSample {
  readonly stream: RedisNode['stream'];
  readonly read: number;
  readonly written: number;
  /** Counts checks, not time, so that a blocked process reads its pending replies before giving up. */
  stalledMs: number;
}

/** Samples socket byte counters. The driver's `socketTimeout` would cost a timer and a listener per request. */
export class StalledConnectionMonitor {
  private timer: Timer | undefined;
  private readonly samples = new WeakMap<RedisNode, SocketSample>();
  private checks = 0;

  /** @param subscribers further connections, which receive heartbeats */
  constructor(
    private readonly connections: () => readonly RedisNode[],
    private readonly clock: Clock,
    private readonly limitMs: number,
    private readonly subscribers: () => readonly RedisNode[] = () => [],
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
    for (const connection of [...this.connections(), ...this.subscribers()]) this.check(connection);
    if (++this.checks % CHECKS_PER_HEARTBEAT === 0) this.subscribers().forEach(sendHeartbeat);
  }

  private check(connection: RedisNode): void {
    const { stream } = connection;
    if (!stream) return;
    const sample = this.samples.get(connection);
    if (!sample || stream !== sample.stream || stream.bytesRead !== sample.read) {
      const seen = { stream, read: stream.bytesRead, written: stream.bytesWritten, stalledMs: 0 };
      return void this.samples.set(connection, seen);
    }
    const isMeasured = expectsReply(connection, sample);
    // A request from before the sample has an unknown size, and its sender may write nothing until it is answered.
    if (!isMeasured && !hasPendingCommands(connection)) return;
    const mayBeLarge = !isMeasured || stream.bytesWritten - sample.written > SMALL_REQUEST_BYTES;
    const limitMs = mayBeLarge ? Math.max(this.limitMs, UPLOAD_LIMIT_MS) : this.limitMs;
    sample.stalledMs += CHECK_INTERVAL_MS;
    // the request may have been written just before the first check
    if (sample.stalledMs <= limitMs) return;
    sample.stalledMs = -Infinity;
    stream.destroy(new Error(`the server has not responded for ${limitMs} ms`));
  }
}

/** Any reply, even an error, shows the monitor that the connection works. */
export function sendHeartbeat(subscriber: RedisNode): void {
  if (subscriber.status === 'ready') subscriber.call('ping').catch(() => undefined);
}

/** A handshake counts too: it may have been written before the first sample, and nothing follows it. */
function expectsReply({ status, stream }: RedisNode, { written }: SocketSample): boolean {
  return status === 'connect' || stream?.bytesWritten !== written;
}
