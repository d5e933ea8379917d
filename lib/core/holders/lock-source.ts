import type { TimeLimit } from './time-limit.js';

/** Two frames, because the first is often a helper. Each further one costs time on every acquisition. */
const FRAMES = 2;
/** Room for the tracing wrappers of a provider and of its alias. */
const WRAPPER_FRAMES = 16;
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

type Trace = { readonly stack?: unknown };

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
  /** A subclass's override of the entry point. Warnings name its caller, because it is the same for all calls. */
  override: EntryPoint | undefined;
  private sample: LockSource | undefined;
  private trace: Trace | undefined;
  /** Like `trace`, but above any override. */
  private outerTrace: Trace | undefined;
  private label: string | undefined;
  /** Set until its caller is captured or guessed, which happens before it returns. */
  private entryPoint: EntryPoint | undefined;

  /**
   * @param origin the label of a decorated method, or the running entry point
   * @param atMostMs a decorated method's own `atMost`, after which its lock may be stuck
   */
  constructor(
    origin?: string | EntryPoint,
    readonly atMostMs?: number,
  ) {
    if (typeof origin === 'string') this.label = origin;
    else this.entryPoint = origin;
  }

  /** Records the caller of the entry point, unless it is already known. Costs microseconds. */
  captureCaller(): void {
    if (!this.entryPoint) return;
    this.trace = callersOf(this.entryPoint);
    this.outerTrace = this.override ? callersOf(this.override) : this.trace;
    this.entryPoint = undefined;
  }

  /** Takes the site of the `wrap` call that this one comes from. */
  copySiteOf({ trace, sample }: LockSource): void {
    this.trace = trace;
    this.sample = sample;
  }

  /** Takes the site of a similar call, for one whose own is not recorded. */
  guessFrom(sample: LockSource | undefined): void {
    if (this.entryPoint) this.sample = sample;
    this.entryPoint = undefined;
  }

  /** The decorated method or the callers, in the short form of holder reports. */
  get site(): string | undefined {
    const guess = this.sample?.site;
    if (guess !== undefined) return `probably ${guess}`;
    return (this.label ??= this.trace && framesOf(this.trace).map(shorten).join(', called by ')) || undefined;
  }

  /** The caller with its path and column, which tells the call sites of warnings apart. */
  get frame(): string | undefined {
    return framesOf(this.outerTrace)[0]?.trim() ?? this.site;
  }
}

let capturedFrames = FRAMES;

/** Call if an application reaches its lock service through wrappers, whose frames would otherwise hide the caller. */
export function lookBehindWrappers(): void {
  capturedFrames = FRAMES + WRAPPER_FRAMES;
}

/** Has no frames if the method is not running. */
function callersOf(method: EntryPoint): Trace {
  const trace = {};
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, 'stackTraceLimit', capturedFrames);
  Error.captureStackTrace(trace, method);
  Reflect.set(Error, 'stackTraceLimit', limit);
  return trace;
}

/** The application's frames, or else the first one. */
function framesOf(trace: Trace | undefined): string[] {
  try {
    const frames = String(trace?.stack)
      .split('\n')
      .filter((line) => /^\s+at .*:\d+/.test(line));
    const own = frames.filter((frame) => !FOREIGN_FRAME.test(frame));
    return own.length > 0 ? own.slice(0, FRAMES) : frames.slice(0, 1);
  } catch {
    // The application's `Error.prepareStackTrace` has thrown.
    return [];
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

/** Turns `at async Cart.pay (/app/dist/cart.js:12:5)` into `Cart.pay (cart.js:12)`. */
function shorten(frame: string): string {
  const [, name, path = ''] = /^\s+at (?:async )?(?:(.+?) \()?(.+?)\)?$/.exec(frame) ?? [];
  const place = path.replace(/^.*[\\/]/, '').replace(/(:\d+):\d+$/, '$1');
  return name === undefined || name.endsWith('<anonymous>') ? place : `${name} (${place})`;
}
