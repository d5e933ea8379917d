/** A job's method can also be a handler. A request to it is no tick and has no record, but it must learn when to stop. */
import { randomBytes } from 'node:crypto';
import { forgetAbort, onceAborted } from '../../common/async/abort.js';
import type { CallGrant } from '../../nest/methods/job-tracker.js';
import { runStorage } from '../../nest/methods/run-storage.js';
import { HangDetector, LONG_WORK_MS } from '../../runtime/hang-detector.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import type { JobDefinition } from '../definitions/job-definition.js';
import type { TickCall } from '../definitions/tick-call.js';
import type { Recording } from '../records/recording.js';
import { runId } from '../records/state/run-id.js';
import { BLOCKED_BY_REQUEST, MIN_BLOCKED_MS } from '../rules/blocking-rule.js';
import { currentRunScope, RunScope } from '../run-scope.js';
import { wallNowMs } from '../wall-clock.js';
import { shutdownErrorOf, type RunExecutor } from './run-executor.js';
import { CHECK_INTERVAL_MS } from './run-watchdog.js';

/** The source of `JobService.current` in a request. */
export class HandlerScope extends RunScope {
  constructor(
    readonly definition: JobDefinition,
    hasHistory: boolean,
  ) {
    const tickMs = wallNowMs();
    const id = runId(definition.name, tickMs, 1, `${randomBytes(3).toString('hex')}~request`);
    super(definition.name, { id, tickMs, cause: 'manual', attempt: 1 }, hasHistory, undefined, {
      hasTimeLimit: false,
      atMostMsOf: () => undefined,
      onGuardedCall: () => undefined,
      onTimeLimit: () => undefined,
    });
  }
}

export class HandlerCallRunner {
  private readonly hangs: HangDetector;

  constructor(
    private readonly context: RuntimeContext,
    private readonly recording: Recording,
    private readonly executor: RunExecutor,
  ) {
    this.hangs = new HangDetector(context, LONG_WORK_MS, "This request holds up the job's ticks.");
  }

  /**
   * Runs a request that a decorator has admitted. All decorators of the method share one scope, whose signal aborts
   * when one of their grants ends, or when shutdown stops waiting for the request.
   */
  async serve(job: JobDefinition | undefined, grant: CallGrant): Promise<unknown> {
    if (!job) return grant.body();
    const { executor } = this;
    const { shutdown } = this.context;
    const outer = currentRunScope();
    if (outer instanceof HandlerScope && outer.job === job.name) return executor.continue(outer, grant);
    const scope = new HandlerScope(job, this.recording.journalOf(job)?.isRecorded === true);
    const stop = (): void => scope.cancelling.abort(shutdownErrorOf(job));
    onceAborted(shutdown.drained, stop);
    try {
      return await shutdown.track(() => runStorage.run(scope, () => executor.continue(scope, grant)));
    } finally {
      scope.isOpen = false;
      forgetAbort(shutdown.drained, stop);
    }
  }

  /**
   * Runs a request that holds the job's overlap lock. The history has no run to account for the ticks that it holds up,
   * so it is reported here, once. Like a run, it is healthy within its `atMost`.
   */
  async watchBlocking({ site, settings }: TickCall, body: () => unknown): Promise<unknown> {
    const scope = currentRunScope();
    // Without a running timer, this instance does not know which ticks are due on the others, and only warns.
    const isReported = (): boolean =>
      settings.atMostMs !== undefined || (scope instanceof HandlerScope && scope.definition.isStarted());
    const work = (): Promise<unknown> => this.hangs.watch(site, body, isReported);
    if (!(scope instanceof HandlerScope)) return work();
    const { clock, shutdown } = this.context;
    const { definition: job, order } = scope;
    const journal = this.recording.journalOf(job);
    const started = { order, isNoted: false, beganMs: this.recording.recorder?.logs.nowMs ?? wallNowMs() };
    const check = (): void => {
      if (shutdown.drained.aborted) return;
      if (journal?.isBlocking(job, started))
        journal.alert(job, started, { outcome: 'skipped', ...BLOCKED_BY_REQUEST });
      else timer = clock.setTimer(check, CHECK_INTERVAL_MS, true);
    };
    let timer = clock.setTimer(
      check,
      Math.max(MIN_BLOCKED_MS, job.policy.atMostMs ?? job.lockAtMostMs ?? 0),
      true,
    );
    try {
      return await work();
    } finally {
      timer.clear();
    }
  }
}
