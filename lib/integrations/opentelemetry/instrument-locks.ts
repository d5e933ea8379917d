/** Attaches OpenTelemetry metrics and spans to a lock service. */
import { metrics, trace, type Meter, type MeterProvider, type TracerProvider } from '@opentelemetry/api';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { VERSION } from '../../common/version.js';
import { readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import type { LockService } from '../../locks/lock.service.js';
import { runtimeOf } from '../../locks/runtime-of.js';
import { LockSpans } from './lock-spans.js';
import type { LockEvent } from '../../core/telemetry/events.js';
import { JobMetrics } from './job-metrics.js';
import { LeaderMetrics } from './leader-metrics.js';
import { labelsOf, LockMetrics } from './lock-metrics.js';
import { QueueMetrics } from './queue-metrics.js';
import { observeServers } from './server-metrics.js';
import { QueueSpans } from './queue-spans.js';
import { JobSpans } from './job-spans.js';
import { describeError } from '../../common/errors/describe-error.js';
import { safeTracer } from './safe-tracer.js';

/** Options for lock metrics and traces. */
export interface LockTelemetryOptions {
  /** Default: the global provider at application startup. */
  readonly meterProvider?: MeterProvider;
  /** Default: the global provider. */
  readonly tracerProvider?: TracerProvider;
  /** Enables metrics. Default true. */
  readonly metrics?: boolean;
  /** Enables spans. Default true. */
  readonly spans?: boolean;
  /** Records keys on spans as well as their pattern. Default false, because keys may contain personal data. */
  readonly keys?: boolean;
  /** Reports server availability at each metrics collection, using `LockService.health()`. Default true. */
  readonly nodes?: boolean;
  /** Reads the depth and oldest age of the queues that this process uses at each metrics collection. Default true. */
  readonly queues?: boolean;
}

const SCOPE = 'nestjs-interlock';
const REPEAT_INTERVAL_MS = 30_000;
const FLAGS = ['metrics', 'spans', 'keys', 'nodes', 'queues'] as const;
const NAMES = optionNames<LockTelemetryOptions>({
  meterProvider: true,
  tracerProvider: true,
  metrics: true,
  spans: true,
  keys: true,
  nodes: true,
  queues: true,
});

/** @throws LockConfigurationError if an option is invalid */
export function checkTelemetryOptions(options: LockTelemetryOptions): LockTelemetryOptions {
  options = readOptions('option of telemetry', options, NAMES);
  for (const name of FLAGS) {
    const value: unknown = options[name];
    if (value === undefined || typeof value === 'boolean') continue;
    throw new LockConfigurationError(`${name} is ${show(value)}; use true or false.`);
  }
  return options;
}

/**
 * Records metrics and spans for one lock service until it shuts down.
 *
 * @returns a function that stops recording earlier
 * @throws LockConfigurationError if an option is invalid
 */
export function instrumentLocks(locks: LockService, options: LockTelemetryOptions = {}): () => void {
  const {
    meterProvider = metrics.getMeterProvider(),
    tracerProvider = trace.getTracerProvider(),
    metrics: wantsMetrics = true,
    spans: wantsSpans = true,
    keys = false,
    nodes = true,
    queues = true,
  } = checkTelemetryOptions(options);
  const about = locks.about;
  const meter = wantsMetrics ? meterProvider.getMeter(SCOPE, VERSION) : undefined;
  const tracer = wantsSpans
    ? safeTracer(tracerProvider.getTracer(SCOPE, VERSION), tracingFailureLogger(locks))
    : undefined;
  const measured = meter && createServiceMetrics(locks, meter, { nodes, queues });
  const spans = tracer && new LockSpans(tracer, labelsOf(about), keys);
  const stopTracing = spans && locks.trace(spans);
  const { queueTelemetry, jobTelemetry } = runtimeOf(locks);
  const queueSpans = tracer && new QueueSpans(tracer, labelsOf(about));
  if (queueSpans) queueTelemetry.tracer = queueSpans;
  const jobSpans = tracer && new JobSpans(tracer, labelsOf(about));
  if (jobSpans) jobTelemetry.tracer = jobSpans;
  let isStopped = false;
  const stop = (): void => {
    if (isStopped) return;
    isStopped = true;
    subscription.unsubscribe();
    stopTracing?.();
    measured?.stop();
    spans?.stop();
    if (queueTelemetry.tracer === queueSpans) queueTelemetry.tracer = undefined;
    if (jobTelemetry.tracer === jobSpans) jobTelemetry.tracer = undefined;
  };
  const subscription = locks.events$.subscribe({
    next: (event) => {
      measured?.count(event);
      spans?.onEvent(event);
    },
  });
  subscription.add(stop);
  return stop;
}

/** A broken span processor fails for every span, so repeats are dropped. */
function tracingFailureLogger(locks: LockService): (error: unknown) => void {
  const { clock, log } = runtimeOf(locks).context;
  let loggedAtMs = -Infinity;
  return (error) => {
    if (clock.now() - loggedAtMs < REPEAT_INTERVAL_MS) return;
    loggedAtMs = clock.now();
    log.warn(`The application's tracer threw, so spans are missing: ${describeError(error).error}`);
  };
}

interface ServiceMetrics {
  count(event: LockEvent): void;
  stop(): void;
}

/** @param reads whether each collection contacts the server for its health, and for the state of the queues */
function createServiceMetrics(
  locks: LockService,
  meter: Meter,
  reads: { readonly nodes: boolean; readonly queues: boolean },
): ServiceMetrics {
  const base = labelsOf(locks.about);
  const runtime = runtimeOf(locks);
  const { queueTelemetry, jobTelemetry } = runtime;
  const features: readonly ServiceMetrics[] = [
    new LockMetrics(locks, meter, base),
    new LeaderMetrics(meter, base, () => runtime.candidateGroups?.() ?? []),
    new JobMetrics(meter, base, jobTelemetry),
    new QueueMetrics(meter, base, reads.queues ? queueTelemetry.samplers : undefined),
  ];
  const stopServers = reads.nodes ? observeServers(locks, meter, base) : undefined;
  return {
    count: (event) => features.forEach((feature) => feature.count(event)),
    stop: () => {
      for (const feature of features) feature.stop();
      stopServers?.();
    },
  };
}
