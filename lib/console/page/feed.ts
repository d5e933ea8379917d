import type { ConsoleState } from '../state.js';
import { CallError, readState } from './call.js';

const FIRST_PAUSE_MS = 1_000;
const LONGEST_PAUSE_MS = 30_000;
/** After so long without a word it asks again: a proxy may hold events back. */
const SILENCE_MS = 30_000;
/** A server ends a stream now and then. One that lasted so long is asked for again at once, and nobody has to know. */
const GOOD_STREAM_MS = 10_000;

export type Link =
  | { readonly is: 'opening' | 'live' }
  | { readonly is: 'lost'; readonly why: string; readonly againAtMs: number };

/**
 * The state of the console, live. One that is lost is asked for again, with growing pauses; while nobody looks there is no
 * connection.
 */
export class Feed {
  private events: EventSource | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;
  private pauseMs = FIRST_PAUSE_MS;
  /** Answers to earlier attempts come too late. */
  private attempt = 0;

  constructor(
    private readonly onState: (state: ConsoleState) => void,
    private readonly onLink: (link: Link) => void,
  ) {}

  open(): void {
    this.close();
    const attempt = this.attempt;
    readState().then(
      (state) => {
        if (attempt !== this.attempt) return;
        this.hear(state);
        this.listen();
      },
      (error: unknown) => {
        if (attempt !== this.attempt) return;
        this.lose(error instanceof CallError ? error.message : 'The console is not responding.');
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
    const events = new EventSource('events');
    this.events = events;
    const startMs = Date.now();
    events.onmessage = ({ data }: MessageEvent<string>) => {
      this.pauseMs = FIRST_PAUSE_MS;
      this.hear(JSON.parse(data) as ConsoleState);
    };
    events.onerror = () => {
      if (Date.now() - startMs >= GOOD_STREAM_MS) this.open();
      else this.lose('The connection to the console was lost.');
    };
  }

  private hear(state: ConsoleState): void {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.open(), SILENCE_MS);
    this.onState(state);
    this.onLink({ is: 'live' });
  }

  private lose(why: string): void {
    this.close();
    // not all pages at once, after a restart
    const pauseMs = this.pauseMs * (0.75 + Math.random() / 2);
    this.pauseMs = Math.min(this.pauseMs * 2, LONGEST_PAUSE_MS);
    this.timer = setTimeout(() => this.open(), pauseMs);
    this.onLink({ is: 'lost', why, againAtMs: Date.now() + pauseMs });
  }
}
