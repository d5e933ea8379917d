/** Pushes console snapshots to open pages as server-sent events. */
import type { ServerResponse } from 'node:http';
import type { Clock, Timer } from '../../common/time/clock.js';
import type { SnapshotPoller, ConsoleSnapshot } from '../readers/snapshot-poller.js';
import type { OpenResponses } from './open-responses.js';
import { reply, type Reply } from './replies.js';
import { HttpError } from './request-errors.js';
import type { Serializer } from './snapshot-texts.js';

/** A page then reconnects, which runs the guards again. The poller keeps running meanwhile, because it idles only later. */
const MAX_STREAM_MS = 8_000;
const MAX_STREAMS = 200;

const HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  // compression and proxy buffering would hold events back
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

interface Stream {
  readonly response: ServerResponse;
  readonly serialize: Serializer;
  readonly timer: Timer;
  hasStarted?: true;
}

/** Broadcasts to a bounded number of streams. It subscribes to the poller only while a stream is open. */
export class EventStreams {
  private readonly streams = new Set<Stream>();
  private unwatch: (() => void) | undefined;
  private isClosed = false;

  constructor(
    private readonly poller: SnapshotPoller,
    private readonly clock: Clock,
    private readonly responses: OpenResponses,
  ) {}

  /**
   * Reserves a stream, which starts when the reply is sent.
   *
   * @param serialize serializes a snapshot for this viewer
   * @throws Refusal if no stream is available
   */
  async open(response: ServerResponse, serialize: Serializer): Promise<Reply> {
    const first = await this.poller.latest();
    if (this.isClosed || !isWritable(response) || this.streams.size >= MAX_STREAMS)
      throw new HttpError(
        503,
        'Too many console pages are open, or the application is shutting down. Try again later.',
      );
    const timer = this.clock.setTimer(() => this.end(stream), MAX_STREAM_MS, true);
    const stream: Stream = { response, serialize, timer };
    this.streams.add(stream);
    this.responses.extend(response, MAX_STREAM_MS);
    response.once('close', () => this.remove(stream));
    return reply(200, () => this.start(stream, first), HEADERS);
  }

  /** Ends all streams, because the HTTP server waits for its connections at shutdown. */
  close(): void {
    this.isClosed = true;
    for (const stream of this.streams) this.end(stream);
  }

  private start(stream: Stream, first: ConsoleSnapshot): void {
    stream.hasStarted = true;
    stream.response.write(`retry: 2000\n\ndata: ${stream.serialize(first)}\n\n`);
    this.unwatch ??= this.poller.watch((snapshot) => this.broadcast(snapshot));
  }

  /** Unsubscribes first: the response of a stalled viewer ends long before it closes. */
  private end(stream: Stream): void {
    this.remove(stream);
    stream.response.end();
  }

  private broadcast(snapshot: ConsoleSnapshot): void {
    for (const { response, serialize, hasStarted } of this.streams)
      // a slow viewer skips snapshots, so at most one is buffered beyond the socket's high-water mark
      if (hasStarted && isWritable(response) && !response.writableNeedDrain)
        response.write(`data: ${serialize(snapshot)}\n\n`);
  }

  private remove(stream: Stream): void {
    stream.timer.clear();
    this.streams.delete(stream);
    if (this.streams.size > 0) return;
    this.unwatch?.();
    this.unwatch = undefined;
  }
}

function isWritable({ destroyed, writableEnded }: ServerResponse): boolean {
  return !destroyed && !writableEnded;
}
