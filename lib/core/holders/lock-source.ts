import type { TimeLimit } from './time-limit.js';

/** Two frames, because the first is often a helper. Each further one costs time on every acquisition. */
const FRAMES = 2;
const FOREIGN_FRAME = /node_modules|node:|<anonymous>\)$|\(index \d+\)$|[\\/]core[\\/]locks\.[cm]?[jt]s:/;

/** OpenTelemetry keeps these stable, so that every loaded version of its API finds the active span. */
const OTEL_API = Symbol.for('opentelemetry.js.api.1');
const OTEL_SPAN = Symbol.for('OpenTelemetry Context Key SPAN');

interface OtelGlobal {
  readonly [OTEL_API]?: {
    readonly context?: {
      active(): { getValue(key: symbol): { spanContext(): { readonly traceId: string } } | undefined };
    };
  };
}

/** A method of the lock service that the application has called. */
export type EntryPoint = (...args: never[]) => unknown;

/** The callers that wait for a single flight, which makes one acquisition for all of them. */
export interface Followers {
  readonly count: number;
  /** When the first of them began to wait. */
  readonly sinceMs: number;
  readonly hasUnlimitedWait: boolean;
}

/** The code and the trace that acquire a lock. A stack is formatted only if the lock is reported. */
export class LockSource {
  traceId = activeTraceId();
  /** The `atMost` of the call, or of the nearest call or job run around it. Within it, a hold is not `held-long`. */
  timeLimit: TimeLimit | undefined;
  /** Set for a single flight. */
  declare followers?: () => Followers;
  /** Set when once-per-key work has returned, and its lock waits for a transaction. */
  declare awaitsCommit?: true;
  private sample: LockSource | undefined;
  private trace: { stack?: unknown } | undefined;

  /**
   * @param label a decorated method
   * @param atMostMs that method's own `atMost`, after which its lock may be stuck
   */
  constructor(
    private label?: string,
    readonly atMostMs?: number,
  ) {}

  /** Records the caller of a running entry point. */
  captureCallerOf(entryPoint: EntryPoint): void {
    const limit = Error.stackTraceLimit;
    Reflect.set(Error, 'stackTraceLimit', FRAMES);
    Error.captureStackTrace((this.trace = {}), entryPoint);
    Reflect.set(Error, 'stackTraceLimit', limit);
  }

  /** Takes the site of the `wrap` call that this one comes from. */
  copySiteOf({ trace, sample }: LockSource): void {
    this.trace = trace;
    this.sample = sample;
  }

  /** Takes the site of a similar call, for one whose own is not recorded. */
  guessFrom(sample: LockSource | undefined): void {
    this.sample = sample;
  }

  /** @internal */
  get isGuessed(): boolean {
    return this.sample !== undefined;
  }

  get site(): string | undefined {
    const guess = this.sample?.site;
    if (guess !== undefined) return `probably ${guess}`;
    try {
      return (this.label ??= this.trace && siteIn(String(this.trace.stack))) || undefined;
    } catch {
      // The application's `Error.prepareStackTrace` has thrown.
      return undefined;
    }
  }
}

function activeTraceId(): string | undefined {
  const traceId = (globalThis as OtelGlobal)[OTEL_API]?.context
    ?.active()
    .getValue(OTEL_SPAN)
    ?.spanContext().traceId;
  // A span without an SDK has an ID of zeros.
  return traceId !== undefined && /[^0]/.test(traceId) ? traceId : undefined;
}

function siteIn(stack: string): string {
  const frames = stack.split('\n').filter((line) => /^\s+at .*:\d+/.test(line));
  const own = frames.filter((frame) => !FOREIGN_FRAME.test(frame));
  return (own.length > 0 ? own : frames.slice(0, 1)).map(shorten).join(', called by ');
}

/** Turns `at async Cart.pay (/app/dist/cart.js:12:5)` into `Cart.pay (cart.js:12)`. */
function shorten(frame: string): string {
  const [, name, path = ''] = /^\s+at (?:async )?(?:(.+?) \()?(.+?)\)?$/.exec(frame) ?? [];
  const place = path.replace(/^.*[\\/]/, '').replace(/(:\d+):\d+$/, '$1');
  return name === undefined || name.endsWith('<anonymous>') ? place : `${name} (${place})`;
}
