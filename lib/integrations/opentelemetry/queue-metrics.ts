/** OpenTelemetry metrics for queues. */
import type { Attributes, Counter, Histogram, Meter } from '@opentelemetry/api';
import type { LockEvent } from '../../core/telemetry/events.js';
import type { QueueTelemetry } from '../../runtime/queue-telemetry.js';
import { BoundedLabel } from './bounded-label.js';
import { createDuration, observeGauges, startAtZero, type ReportGauge } from './instruments.js';

/** Times the states or reasons, this stays below the SDK's limit of 2,000 series per instrument. */
const MAX_QUEUES = 400;
/** Any other reason is the free text of `reject`. */
const REASONS: ReadonlySet<string> = new Set(['nack', 'timeout', 'expired']);
const OTHER_REASON = 'rejected';

const GAUGES = {
  depth: { name: 'interlock.queue.depth', unit: '{message}', description: 'Messages in a queue, by state' },
  age: {
    name: 'interlock.queue.oldest.age',
    unit: 's',
    description: 'How long the oldest deliverable message has waited',
  },
};

/** The metrics of the queues of one lock service. */
export class QueueMetrics {
  private readonly pushes: Counter;
  private readonly deadLetters: Counter;
  private readonly durations: Histogram;
  private readonly queues = new BoundedLabel(MAX_QUEUES);
  private readonly labels = new Map<string, Attributes>();
  private readonly stopObserving: (() => void) | undefined;

  /** @param samplers read at each collection; undefined disables the gauges */
  constructor(
    meter: Meter,
    private readonly base: Attributes,
    samplers: QueueTelemetry['samplers'] | undefined,
  ) {
    this.pushes = meter.createCounter('interlock.queue.pushes', {
      unit: '{message}',
      description: 'Messages added to a queue',
    });
    this.deadLetters = meter.createCounter('interlock.queue.dead_letters', {
      unit: '{message}',
      description: 'Messages moved to a dead-letter queue, by reason',
    });
    this.durations = createDuration(
      meter,
      'interlock.queue.process.duration',
      'Run time of message handlers, by outcome',
    );
    this.stopObserving = samplers && observeGauges(meter, GAUGES, (report) => this.read(samplers, report));
  }

  stop(): void {
    this.stopObserving?.();
  }

  count(event: LockEvent): void {
    if (event.type === 'message-pushed') {
      if (!event.duplicate) this.pushes.add(1, this.label(event.queue));
    } else if (event.type === 'message-handled') {
      const attributes = { ...this.label(event.queue), 'interlock.outcome': event.outcome };
      this.durations.record(event.durationMs / 1000, attributes);
    } else if (event.type === 'message-dead') {
      const reason = REASONS.has(event.reason) ? event.reason : OTHER_REASON;
      this.deadLetters.add(1, { ...this.label(event.queue), 'interlock.reason': reason });
    }
  }

  private label(queue: string): Attributes {
    const name = this.queues.of(queue);
    let label = this.labels.get(name);
    if (!label) {
      label = { ...this.base, 'interlock.queue': name };
      this.labels.set(name, label);
      this.pushes.add(0, label);
      startAtZero(this.deadLetters, label, 'interlock.reason', [...REASONS, OTHER_REASON]);
    }
    return label;
  }

  private async read(
    samplers: QueueTelemetry['samplers'],
    report: ReportGauge<keyof typeof GAUGES>,
  ): Promise<void> {
    const samples = await Promise.all([...samplers].map((sample) => sample()));
    for (const { queue, waiting, delayed, inFlight, dead, oldestAgeMs = 0 } of samples.flat()) {
      const label = this.label(queue);
      for (const [state, count] of Object.entries({ waiting, delayed, 'in-flight': inFlight, dead }))
        report('depth', count, { ...label, 'interlock.state': state });
      report('age', oldestAgeMs / 1000, label);
    }
  }
}
