import { Trace } from './trace.js';

/** Further violations of a kind are only counted. */
const MAX_PRINTED_PER_KIND = 4;

/** A server that is starved of CPU also causes these, so they prove nothing in a void run. */
const TIME_LIMITS = [
  'late-call',
  'no-recovery',
  'never-free',
  'no-leader',
  'tick-unreported',
  'job-unreported',
  'phantom-run',
  'false-skip',
  'message-undelivered',
] as const;

export type ViolationKind =
  | (typeof TIME_LIMITS)[number]
  | 'two-holders'
  | 'permits'
  | 'fencing-token'
  | 'min-hold'
  | 'unexplained-loss'
  | 'unexpected-error'
  | 'uncaught-error'
  | 'once-repeated'
  | 'once-skipped'
  | 'two-leaders'
  | 'tick-repeated'
  | 'false-miss'
  | 'job-repeated'
  | 'two-consumers'
  | 'message-repeated'
  | 'message-duplicated'
  | 'message-order';

export interface Violation {
  readonly kind: ViolationKind;
  /** The subject of the trace. */
  readonly subject: string;
  readonly detail: string;
  /** Where the trace ends, if the cause lies long before the detection. */
  readonly untilMs?: number | undefined;
  /** Whether a job is still working through the earlier ticks, so that it is too early to judge this one. */
  readonly isBacklog?: boolean;
}

/** `grants` and `onceRuns` count only those of victims. With `crashes`, `cuts` are all faults, and `probes` are reads. */
const NO_COUNTS = {
  cuts: 0,
  grants: 0,
  probes: 0,
  onceRuns: 0,
  terms: 0,
  ticks: 0,
  storedRuns: 0,
  messages: 0,
  losses: 0,
};

export interface Summary {
  readonly verdict: 'passed' | 'failed' | 'void';
  readonly counts: Readonly<typeof NO_COUNTS>;
  readonly violations: Readonly<Partial<Record<ViolationKind, number>>>;
  /** Why the run cannot pass, even without a violation. */
  readonly voidReasons: readonly string[];
}

/** Collects the counts, the trace and the violations of one run. */
export class Report {
  readonly counts = { ...NO_COUNTS };
  private readonly violations: Partial<Record<ViolationKind, number>> = {};
  private readonly trace = new Trace();
  private rivalTimeouts = 0;

  /** @param now returns the monotonic time of the run in milliseconds */
  constructor(
    readonly now: () => number,
    private readonly print: (text: string) => void,
  ) {}

  note(subject: string, text: string): void {
    this.trace.add(subject, this.now(), text);
  }

  /** Adds a fact that every trace of the subject begins with. */
  describe(subject: string, text: string): void {
    this.trace.describe(subject, text);
  }

  violate(kind: ViolationKind, subject: string, detail: string, untilMs = this.now()): void {
    const count = (this.violations[kind] = (this.violations[kind] ?? 0) + 1);
    if (count > MAX_PRINTED_PER_KIND) return;
    const moment = `at ${Math.round(this.now())} ms, after ${this.counts.cuts} cuts`;
    this.print(
      [`VIOLATION ${kind} ${moment}: ${subject} ${detail}`, ...this.trace.of(subject, detail, untilMs)].join(
        '\n',
      ),
    );
  }

  /** The rival's network is never cut, so its timeout means that the machine or the server is overloaded. */
  rivalTimedOut(detail: string): void {
    if (++this.rivalTimeouts <= MAX_PRINTED_PER_KIND)
      this.print(`The rival timed out at ${Math.round(this.now())} ms: ${detail}`);
  }

  summarize(): Summary {
    const { counts, violations, rivalTimeouts } = this;
    const voidReasons = [
      ...(rivalTimeouts > 0 ? [`timeouts of the rival: ${rivalTimeouts}`] : []),
      ...(['cuts', 'grants', 'probes'] as const)
        .filter((name) => counts[name] === 0)
        .map((name) => `no ${name}`),
    ];
    const isVoid = voidReasons.length > 0;
    const isProof = (kind: string): boolean => !isVoid || !TIME_LIMITS.some((limit) => limit === kind);
    const verdict = Object.keys(violations).some(isProof) ? 'failed' : isVoid ? 'void' : 'passed';
    return { verdict, counts, violations, voidReasons };
  }
}
