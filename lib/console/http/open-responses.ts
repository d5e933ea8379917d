/** Disconnects stalled console viewers. */
import type { ServerResponse } from 'node:http';
import type { Clock, Timer } from '../../common/time/clock.js';

/** Further requests are answered with 503. The count includes the event streams. */
const MAX_RESPONSES = 300;
/** A viewer whose response stalls for this long is disconnected. */
const TRANSFER_TIMEOUT_MS = 45_000;

/** Bounds the number and lifetime of unfinished responses, and thus the memory that stalled viewers occupy. */
export class OpenResponses {
  private readonly deadlines = new Map<ServerResponse, Timer>();

  constructor(private readonly clock: Clock) {}

  /** Tracks the response until it closes. Returns false if too many are open. */
  tryTrack(response: ServerResponse): boolean {
    // without a listener, a failed write is an uncaught exception
    response.on('error', () => this.disconnect(response));
    if (response.destroyed || this.deadlines.size >= MAX_RESPONSES) return false;
    response.once('close', () => this.forget(response));
    this.extend(response, 0);
    return true;
  }

  /** Lets the response stay open for `durationMs` from now, plus the time to transfer the rest. */
  extend(response: ServerResponse, durationMs: number): void {
    this.forget(response);
    const timer = this.clock.setTimer(
      () => this.disconnect(response),
      durationMs + TRANSFER_TIMEOUT_MS,
      true,
    );
    this.deadlines.set(response, timer);
  }

  /** Disconnects viewers with an unfinished transfer, because the HTTP server would wait for them to close. */
  disconnectStalled(): void {
    for (const response of this.deadlines.keys())
      if (response.writableLength > 0 || !response.req.complete) this.disconnect(response);
  }

  private disconnect(response: ServerResponse): void {
    this.forget(response);
    response.destroy();
  }

  private forget(response: ServerResponse): void {
    this.deadlines.get(response)?.clear();
    this.deadlines.delete(response);
  }
}
