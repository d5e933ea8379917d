/** Combines the metrics of all features of one lock service. */
import type { Meter } from '@opentelemetry/api';
import type { LockEvent } from '../../core/telemetry/events.js';
import type { LockService } from '../../locks/lock.service.js';
import { runtimeOf } from '../../locks/runtime-of.js';
import { JobMetrics } from './job-metrics.js';
import { LeaderMetrics } from './leader-metrics.js';
import { labelsOf, LockMetrics } from './lock-metrics.js';
import { QueueMetrics } from './queue-metrics.js';
import { observeServers } from './server-metrics.js';

export interface ServiceMetrics {
  count(event: LockEvent): void;
  stop(): void;
}

/** @param reads whether each collection contacts the server for its health, and for the state of the queues */
export function createServiceMetrics(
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
