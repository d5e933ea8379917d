/** Receives the console summary as server-sent events. */
import type { ConsoleSummary } from '../state.js';
import { ApiError, read } from './api.js';

const INITIAL_BACKOFF_MS = 1_000;
const MAX_BACKOFF_MS = 30_000;
/** Reconnects after this long without an event, because a proxy may buffer them. */
const IDLE_TIMEOUT_MS = 30_000;
/** The server ends each stream after some seconds. One that lasted this long is reopened at once, without an error. */
const STABLE_STREAM_MS = 5_000;

export type ConnectionState =
  | { readonly is: 'opening' | 'live' }
  | { readonly is: 'lost'; readonly reason: string; readonly retryAtMs: number };

/**
 * Keeps one connection between `open` and `close`. It starts as `opening`, is `live` after each state, and is `lost`
 * while it reconnects with exponential backoff.
 */
export class StateFeed {
  private events: EventSource | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private backoffMs = INITIAL_BACKOFF_MS;
  /** Identifies the current attempt, so that stale responses are ignored. */
  private attempt = 0;

  constructor(
    private readonly onState: (state: ConsoleSummary) => void,
    private readonly onConnection: (link: ConnectionState) => void,
  ) {}

  open(): void {
    this.close();
    const attempt = this.attempt;
    read('state?summary').then(
      (state) => {
        if (attempt !== this.attempt) return;
        this.receive(state);
        this.listen();
      },
      (error: unknown) => {
        if (attempt !== this.attempt) return;
        this.reconnectLater(error instanceof ApiError ? error.message : 'The console is not responding.');
      },
    );
  }

  close(): void {
    this.attempt += 1;
    clearTimeout(this.timer);
    this.events?.close();
    this.events = undefined;
  }

  private listen(): void {
    const events = new EventSource('events?summary');
    this.events = events;
    const startMs = Date.now();
    events.onmessage = ({ data }: MessageEvent<string>) => {
      this.backoffMs = INITIAL_BACKOFF_MS;
      this.receive(JSON.parse(data) as ConsoleSummary);
    };
    events.onerror = () => {
      events.close();
      if (Date.now() - startMs >= STABLE_STREAM_MS) this.listen();
      else this.reconnectLater('The connection to the console was lost.');
    };
  }

  private receive(state: ConsoleSummary): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.open(), IDLE_TIMEOUT_MS);
    this.onState(state);
    this.onConnection({ is: 'live' });
  }

  private reconnectLater(reason: string): void {
    this.close();
    // jitter keeps pages from reconnecting together after a restart
    const backoffMs = this.backoffMs * (0.75 + Math.random() / 2);
    this.backoffMs = Math.min(this.backoffMs * 2, MAX_BACKOFF_MS);
    this.timer = setTimeout(() => this.open(), backoffMs);
    this.onConnection({ is: 'lost', reason, retryAtMs: Date.now() + backoffMs });
  }
}
