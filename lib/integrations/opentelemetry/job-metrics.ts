/** OpenTelemetry metrics for jobs. */
import type { Attributes, Counter, Histogram, Meter } from '@opentelemetry/api';
import type { LockEvent } from '../../core/telemetry/events.js';
import type { EndedRun, JobTelemetry, MeteredFailure, MeteredJob } from '../../runtime/job-telemetry.js';
import { BoundedLabel } from './bounded-label.js';
import { createDuration, observeGauges, startAtZero, type ReportGauge } from './instruments.js';

/** Times the outcomes, this stays below the SDK's limit of 2,000 series per instrument. */
const MAX_JOBS = 300;
const RUN_OUTCOMES = ['done', 'failed', 'timed-out', 'skipped'];
const FAILURE_OUTCOMES = ['failed', 'timed-out', 'died', 'missed', 'skipped'];
const GAUGES = {
  running: { name: 'interlock.job.running', unit: '{run}', description: 'Runs of jobs in this process' },
};

/** Counts and times the runs of one service. Stored jobs are labelled by handler, because each customer may have one. */
export class JobMetrics {
  private readonly runs: Counter;
  private readonly durations: Histogram;
  private readonly failures: Counter;
  private readonly names = new BoundedLabel(MAX_JOBS);
  private readonly labels = new Map<string, Attributes>();
  private readonly stopObserving: () => void;

  constructor(
    meter: Meter,
    private readonly base: Attributes,
    private readonly telemetry: JobTelemetry,
  ) {
    this.runs = meter.createCounter('interlock.job.runs', {
      unit: '{run}',
      description: 'Attempts of jobs that ended in this process, by outcome',
    });
    this.durations = createDuration(meter, 'interlock.job.duration', 'Run time of jobs, by outcome');
    this.failures = meter.createCounter('interlock.job.failures', {
      unit: '{run}',
      description: 'Jobs that failed their last attempt, or were due and did not run',
    });
    this.stopObserving = observeGauges(meter, GAUGES, (report) => this.read(report));
    telemetry.onRunEnded = this.countRun;
    telemetry.onFailureCounted = this.countFailure;
  }

  stop(): void {
    this.stopObserving();
    if (this.telemetry.onRunEnded === this.countRun) this.telemetry.onRunEnded = undefined;
    if (this.telemetry.onFailureCounted === this.countFailure) this.telemetry.onFailureCounted = undefined;
  }

  count(event: LockEvent): void {
    if (event.type === 'job-failed' && !this.telemetry.isFailureCountedElsewhere) this.countFailure(event);
  }

  private readonly countFailure = (failure: MeteredFailure): void => {
    this.failures.add(1, { ...this.label(failure), 'interlock.outcome': failure.outcome });
  };

  private readonly countRun = (run: EndedRun): void => {
    const attributes = { ...this.label(run), 'interlock.outcome': run.outcome };
    this.runs.add(1, attributes);
    this.durations.record(run.durationMs / 1000, attributes);
  };

  /** Also starts the counters of jobs that have not run yet, in time for this collection. */
  private read(report: ReportGauge<keyof typeof GAUGES>): void {
    const { defined = [], running = [] } = this.telemetry.sample?.() ?? {};
    const counts = new Map(defined.map((job) => [this.label(job), 0]));
    for (const label of running.map((job) => this.label(job)))
      counts.set(label, (counts.get(label) ?? 0) + 1);
    for (const [label, count] of counts) report('running', count, label);
  }

  private label({ job, handler }: MeteredJob): Attributes {
    const name = this.names.of(handler ?? job);
    const isHandler = name === handler;
    const id = `${isHandler} ${name}`;
    let label = this.labels.get(id);
    if (!label) {
      label = { ...this.base, 'interlock.job': name, ...(isHandler && { 'interlock.handler': name }) };
      this.labels.set(id, label);
      startAtZero(this.runs, label, 'interlock.outcome', RUN_OUTCOMES);
      startAtZero(this.failures, label, 'interlock.outcome', FAILURE_OUTCOMES);
    }
    return label;
  }
}
