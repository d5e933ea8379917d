import type { ServerResponse } from 'node:http';
import type { Clock, Timer } from '../common/clock.js';
import type { Lookout, Picture } from './lookout.js';
import type { OpenResponses } from './open-responses.js';
import { reply, type Reply } from './replies.js';
import { Refusal } from './request-errors.js';

/** A stream ends by then, and its page asks for another one: whoever may not look any more is turned away. */
const LONGEST_STREAM_MS = 300_000;
/** A picture is sent so often though it is the same, as a sign of life. */
const LONGEST_SILENCE_MS = 10_000;
const MOST_STREAMS = 200;

const HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  // compression and proxy buffering would hold events back
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

interface Stream {
  readonly response: ServerResponse;
  readonly textOf: (picture: Picture) => string;
  readonly timer: Timer;
  isStarted: boolean;
}

/** Pages that are told what changes, by server-sent events: all of the same picture. */
export class EventStreams {
  private readonly streams = new Set<Stream>();
  private unwatch: (() => void) | undefined;
  private sent = { signature: '', atMs: -Infinity };
  private isClosed = false;

  constructor(
    private readonly lookout: Lookout,
    private readonly clock: Clock,
    private readonly responses: OpenResponses,
  ) {}

  /**
   * Reserves a stream, which starts when the reply is sent.
   *
   * @param textOf serializes a snapshot for this viewer
   * @throws Refusal if no stream is available
   */
  async open(response: ServerResponse, textOf: (picture: Picture) => string): Promise<Reply> {
    const first = await this.lookout.look();
    if (this.isClosed || !isWritable(response) || this.streams.size >= MOST_STREAMS)
      throw new Refusal(
        503,
        'Too many console pages are open, or the application is shutting down. Try again later.',
      );
    const timer = this.clock.setTimer(() => this.end(stream), LONGEST_STREAM_MS, true);
    const stream: Stream = { response, textOf, timer, isStarted: false };
    this.streams.add(stream);
    this.responses.extend(response, LONGEST_STREAM_MS);
    response.once('close', () => this.leave(stream));
    return reply(200, () => this.start(stream, first), HEADERS);
  }

  /** Ends all streams, because the HTTP server waits for its connections at shutdown. */
  close(): void {
    this.isClosed = true;
    for (const stream of this.streams) this.end(stream);
  }

  private start(stream: Stream, first: Picture): void {
    stream.isStarted = true;
    stream.response.write(`retry: 2000\n\ndata: ${stream.textOf(first)}\n\n`);
    this.unwatch ??= this.lookout.watch((picture) => this.tell(picture));
  }

  /** Unsubscribes first: the response of a stalled viewer ends long before it closes. */
  private end(stream: Stream): void {
    this.leave(stream);
    stream.response.end();
  }

  private tell(picture: Picture): void {
    const signature = JSON.stringify({ ...picture, atMs: 0, locks: { ...picture.locks, ageMs: 0 } });
    const nowMs = this.clock.now();
    if (signature === this.sent.signature && nowMs - this.sent.atMs < LONGEST_SILENCE_MS) return;
    this.sent = { signature, atMs: nowMs };
    for (const { response, textOf, isStarted } of this.streams)
      // a slow viewer skips snapshots, so at most one is buffered beyond the socket's high-water mark
      if (isStarted && isWritable(response) && !response.writableNeedDrain)
        response.write(`data: ${textOf(picture)}\n\n`);
  }

  private leave(stream: Stream): void {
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
