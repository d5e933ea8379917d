/** The interface between jobs and their OpenTelemetry instrumentation, so that neither entry point loads the other. */

export interface TracedRun {
  readonly handler: string;
  readonly job: string;
  readonly attempt: number;
}

/** Traces stored jobs. Other jobs are traced through their locks. */
export interface RunTracer {
  /** Calls `run` once and returns its result. */
  running<T>(traced: TracedRun, run: () => Promise<T>): Promise<T>;
}

export interface MeteredJob {
  readonly job: string;
  /** Set for a stored job. */
  readonly handler?: string | undefined;
}

export interface MeteredFailure extends MeteredJob {
  readonly outcome: string;
}

export interface EndedRun extends MeteredJob {
  readonly outcome: string;
  readonly durationMs: number;
}

/** The jobs of this process at one moment. */
export interface JobSample {
  /** Its jobs and handlers. */
  readonly defined: readonly MeteredJob[];
  /** One entry per run. */
  readonly running: readonly MeteredJob[];
}

export interface JobTelemetry {
  tracer?: RunTracer | undefined;
  onRunEnded?: ((run: EndedRun) => void) | undefined;
  /** Counts a failure without a `job-failed` event in this process, such as one that an exited instance has reported. */
  onFailureCounted?: ((failure: MeteredFailure) => void) | undefined;
  /** Set by the job runtime before each `job-failed` event. */
  isFailureCountedElsewhere?: boolean;
  /** Set by the job runtime. */
  sample?: () => JobSample;
}
