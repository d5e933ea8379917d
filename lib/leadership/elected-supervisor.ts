/** Runs an `@OnElected` method for a term, and keeps its failure from leaving the group without work. */
import { isAbortOf } from '../common/async/abort.js';
import { backoffMs } from '../common/time/backoff.js';
import type { Clock, Timer } from '../common/time/clock.js';
import { describeError } from '../common/errors/describe-error.js';
import { pause } from '../common/time/timeouts.js';
import type { HealthProblems } from '../core/health/health-problems.js';
import type { HandlerFailure } from '../core/telemetry/events.js';
import type { LogSink } from '../nest/logging/log-sink.js';
import type { Leadership, Term } from './term.js';

const BACKOFF = { initialMs: 1_000, maxMs: 8_000 };
/** The leader resigns at this many consecutive failures, 15 s after the first if they are immediate. */
const MAX_FAILURES = 5;
/** A call that has lasted this long was working, so its failure starts a new count. Above any connection timeout. */
const STABLE_MS = 300_000;
/** Health recovers when a call has lasted this long, or twice as long as the one that failed. */
const MIN_RECOVERY_MS = 10_000;

/** A method decorated with `@OnElected` or `@OnDeposed`. */
export interface ElectionListener {
  /** `Reports.open`, for messages. */
  readonly site: string;
  readonly group: string;
  readonly when: 'elected' | 'deposed';
  call(leadership: Leadership): unknown;
}

export interface SupervisorHost {
  readonly clock: Clock;
  readonly log: Pick<LogSink, 'warn' | 'error'>;
  readonly problems: Pick<HealthProblems, 'report' | 'clear'>;
  emitFailure(failure: HandlerFailure): void;
}

/** Supervises one method through all terms of this instance. */
export class ElectedSupervisor {
  private static created = 0;
  /** Two providers of one class have the same site. */
  private readonly problem = `elected listener ${++ElectedSupervisor.created}`;
  /** Set while a failure degrades health: how long the next call must last to end that. */
  private recoveryMs: number | undefined;
  private recovery: Timer | undefined;

  /** @param resign ends the current term without waiting for its work; returns false if that has not helped before */
  constructor(
    private readonly listener: ElectionListener,
    private readonly host: SupervisorHost,
    private readonly resign: (failingMs: number) => boolean,
  ) {}

  /** Resolves when the method has succeeded or will not be called again in this term. Never rejects. */
  async run(term: Term): Promise<void> {
    const { clock } = this.host;
    let failingSinceMs = clock.now();
    for (let failures = 1; ; failures++) {
      const startMs = clock.now();
      const failure = await this.attempt(term);
      if (!failure) return this.recover();
      const lastedMs = clock.now() - startMs;
      if (lastedMs >= STABLE_MS) {
        failures = 1;
        failingSinceMs = clock.now();
      }
      // another method that has failed at the same moment may have ended the term
      if (failures === MAX_FAILURES && (!term.isActive || this.resign(clock.now() - failingSinceMs))) {
        const next = `It has failed ${failures} times, so this instance resigns and another one tries.`;
        this.report(term, failure.thrown, lastedMs, next);
        // stays degraded for a while, because an only instance is elected again at once
        return this.scheduleRecovery();
      }
      const delayMs = backoffMs(BACKOFF, failures - 1);
      const stays =
        failures < MAX_FAILURES ? '' : 'Resigning has not helped, so this instance stays the leader. ';
      this.report(term, failure.thrown, lastedMs, `${stays}It is called again in ${delayMs / 1_000} s.`);
      await pause(clock, delayMs, term.signal);
      if (!term.isActive) return this.recover();
    }
  }

  /** Withdraws a reported failure. */
  recover(): void {
    this.recovery?.clear();
    this.recoveryMs = undefined;
    this.host.problems.clear(this.problem);
  }

  /** Returns what the method threw, unless the term had ended by then. */
  private async attempt(term: Term): Promise<{ readonly thrown: unknown } | undefined> {
    const { site, call } = this.listener;
    this.scheduleRecovery();
    try {
      await call(term);
    } catch (thrown) {
      if (!term.isActive && isAbortOf(term.signal, thrown)) return undefined;
      this.host.emitFailure({ kind: 'elected', site, error: thrown });
      if (term.isActive) return { thrown };
      this.host.log.warn(
        `${site} threw after its term ${term.term} of "${term.group}" had ended: ${describeError(thrown).error}`,
      );
    }
    return undefined;
  }

  private scheduleRecovery(): void {
    this.recovery?.clear();
    if (this.recoveryMs !== undefined)
      this.recovery = this.host.clock.setTimer(() => this.recover(), this.recoveryMs, true);
  }

  private report({ group, term }: Term, thrown: unknown, lastedMs: number, next: string): void {
    const { error, stack } = describeError(thrown);
    const what = `${this.listener.site} failed when this instance was elected as the leader of "${group}" (term ${term})`;
    this.recovery?.clear();
    this.recoveryMs = Math.max(MIN_RECOVERY_MS, lastedMs < STABLE_MS ? 2 * lastedMs : 0);
    this.host.log.error(`${what}. ${next} ${error}`, stack);
    // health responses are often public, and the error may name hosts or data
    this.host.problems.report(this.problem, `${what}; see its log.`);
  }
}
