import assert from 'node:assert/strict';
import { MeterProvider, MetricReader, type DataPoint, type Histogram } from '@opentelemetry/sdk-metrics';
import { TracerProvider, type Span, type SpanProcessor } from '@opentelemetry/sdk-trace';
import type { LockEvent } from '../../../lib/core/telemetry/events.js';
import type { LockService } from '../../../lib/locks/lock.service.js';
import { instrumentLocks } from '../../../lib/integrations/opentelemetry/index.js';
import { until } from '../until.js';

/** Collects on demand. */
export class Reader extends MetricReader {
  protected override async onShutdown(): Promise<void> {}
  protected override async onForceFlush(): Promise<void> {}
}

/** Tracks the open spans. */
class OpenSpans implements SpanProcessor {
  readonly open = new Set<object>();

  onStart(span: Span): void {
    this.open.add(span);
  }

  onEnd(span: object): void {
    this.open.delete(span);
  }

  async forceFlush(): Promise<void> {}
  async shutdown(): Promise<void> {}
}

/** Checks that the events, metrics and spans of one lock service agree and balance. */
export class TelemetryLedger {
  /** Acquisitions minus releases and losses, per grant. */
  private readonly held = new Map<string, number>();
  private readonly owed = new Set<string>();
  private acquired = 0;
  private readonly violations: string[] = [];
  private readonly reader = new Reader();
  private readonly spans = new OpenSpans();

  constructor(private readonly locks: LockService) {
    locks.events$.subscribe((event) => this.enter(event));
    instrumentLocks(locks, {
      meterProvider: new MeterProvider({ readers: [this.reader] }),
      tracerProvider: new TracerProvider({ spanProcessors: [this.spans] }),
      nodes: false,
    });
  }

  /** Asserts, while the service runs, that the gauges match the events. */
  async assertAgreed(): Promise<void> {
    const agree = async (): Promise<boolean> => {
      const [held, waiting, owed] = await Promise.all(
        ['held', 'waiting', 'owed'].map(async (name) => sum(await this.points(`interlock.${name}`))),
      );
      const { gauges } = this.locks;
      return held === sumOf(this.held.values()) && waiting === gauges.waiting && owed === this.owed.size;
    };
    await until(agree, 'the gauges say what the events come to');
  }

  /** Asserts, after shutdown, that no lock or span is open and that each wait and hold was measured once. */
  async assertBalanced(): Promise<void> {
    const [acquisitions, waits, holds] = await Promise.all([
      this.points('interlock.acquisitions'),
      this.points('interlock.wait.duration'),
      this.points('interlock.hold.duration'),
    ]);
    const by = (outcome: string) => acquisitions.filter((point) => outcomeOf(point) === outcome);
    assert.deepEqual(
      {
        complaints: this.violations,
        held: [...this.held.keys()],
        openSpans: this.spans.open.size,
        granted: sum(by('acquired')),
        waits: count(waits),
        holds: count(holds),
      },
      {
        complaints: [],
        held: [],
        openSpans: 0,
        granted: this.acquired,
        waits: sum(acquisitions) - sum(by('reentered')),
        holds: this.acquired,
      },
    );
  }

  private enter(event: LockEvent): void {
    const { type } = event;
    if (type === 'acquired') this.add(event, 1);
    if (type === 'released' || type === 'lost') this.add(event, -1);
    if (type === 'cleanup-owed') this.owed.add(event.key);
    if (type === 'cleanup-paid' || type === 'cleanup-expired') this.owed.delete(event.key);
  }

  private add({ key, fence, type }: { key: string; fence: bigint; type: string }, step: number): void {
    if (step > 0) this.acquired++;
    const id = `${fence} ${key}`;
    const now = (this.held.get(id) ?? 0) + step;
    if (now < 0) this.violations.push(`${type} ${id}, which was not held`);
    if (now > 0) this.held.set(id, now);
    else this.held.delete(id);
  }

  private async points(name: string): Promise<readonly DataPoint<number | Histogram>[]> {
    const { resourceMetrics } = await this.reader.collect();
    const all = resourceMetrics.scopeMetrics.flatMap(({ metrics }) => metrics);
    const points = all.find(({ descriptor }) => descriptor.name === name)?.dataPoints ?? [];
    return points as readonly DataPoint<number | Histogram>[];
  }
}

function outcomeOf({ attributes }: DataPoint<unknown>): unknown {
  return attributes['interlock.outcome'];
}

function sumOf(values: Iterable<number>): number {
  return [...values].reduce((total, value) => total + value, 0);
}

function sum(points: readonly DataPoint<number | Histogram>[]): number {
  return sumOf(points.map(({ value }) => (typeof value === 'number' ? value : NaN)));
}

function count(points: readonly DataPoint<number | Histogram>[]): number {
  return sumOf(points.map(({ value }) => (typeof value === 'number' ? NaN : value.count)));
}
