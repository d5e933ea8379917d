/** Attaches OpenTelemetry metrics and spans to a lock service. */
import { metrics, trace, type MeterProvider, type TracerProvider } from '@opentelemetry/api';
import { LockConfigurationError, show } from '../common/errors.js';
import { VERSION } from '../common/version.js';
import { refuseUnknown } from '../core/options.js';
import type { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../nest/invocation/runner-of.js';
import { labelsOf, LockMetrics } from './lock-metrics.js';
import { LockSpans } from './lock-spans.js';
import { QueueMetrics } from './queue-metrics.js';
import { QueueSpans } from './queue-spans.js';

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
const NAMES: ReadonlySet<string> = new Set([
  'meterProvider',
  'tracerProvider',
  'metrics',
  'spans',
  'keys',
  'nodes',
  'queues',
]);

/** @throws LockConfigurationError if an option is invalid */
export function checkTelemetryOptions(options: LockTelemetryOptions): LockTelemetryOptions {
  refuseUnknown('option of telemetry', options, NAMES);
  for (const name of ['metrics', 'spans', 'keys', 'nodes', 'queues'] as const) {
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
  const lockMetrics = wantsMetrics
    ? new LockMetrics(locks, meterProvider.getMeter(SCOPE, VERSION), about, nodes)
    : undefined;
  const spans = wantsSpans
    ? new LockSpans(tracerProvider.getTracer(SCOPE, VERSION), labelsOf(about), keys)
    : undefined;
  const stopTracing = spans && locks.trace(spans);
  const { queueTelemetry } = runnerOf(locks);
  const samplers = queues ? queueTelemetry.samplers : undefined;
  const queueMetrics =
    lockMetrics && new QueueMetrics(meterProvider.getMeter(SCOPE, VERSION), labelsOf(about), samplers);
  const queueSpans = spans && new QueueSpans(tracerProvider.getTracer(SCOPE, VERSION), labelsOf(about));
  if (queueSpans) queueTelemetry.tracer = queueSpans;
  let isStopped = false;
  const stop = (): void => {
    if (isStopped) return;
    isStopped = true;
    subscription.unsubscribe();
    stopTracing?.();
    lockMetrics?.stop();
    spans?.stop();
    queueMetrics?.stop();
    if (queueTelemetry.tracer === queueSpans) queueTelemetry.tracer = undefined;
  };
  const subscription = locks.events$.subscribe({
    next: (event) => {
      lockMetrics?.count(event);
      queueMetrics?.count(event);
      spans?.onEvent(event);
    },
  });
  subscription.add(stop);
  return stop;
}
