/** Creates the instruments of this package, in a form that alerts can rely on. */
import type { Attributes, BatchObservableResult, Counter, Histogram, Meter } from '@opentelemetry/api';

/** In seconds, from a local handoff to an hour-long job. */
const BUCKETS = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600,
];

export function createDuration(meter: Meter, name: string, description: string): Histogram {
  return meter.createHistogram(name, {
    description,
    unit: 's',
    advice: { explicitBucketBoundaries: BUCKETS },
  });
}

/** Exports a series for each value of one attribute, because a counter that first appears at 1 shows no increase. */
export function startAtZero(
  counter: Counter,
  base: Attributes,
  name: string,
  values: Iterable<string>,
): void {
  for (const value of values) counter.add(0, { ...base, [name]: value });
}

export interface GaugeDefinition {
  readonly name: string;
  /** Never '1': that is for fractions, and Prometheus would call the metric a ratio. */
  readonly unit: string;
  readonly description: string;
  /** The value of a series whose subject is gone. Default 0. */
  readonly idle?: number;
}

/** Of several values for one series, the greatest is exported. */
export type ReportGauge<Name> = (gauge: Name, value: number, attributes: Attributes) => void;

/**
 * Calls `read` at each collection. The SDK exports the last value of a series for ever, so a series that `read` no longer
 * reports is set to its idle value. The caller bounds the attributes.
 *
 * @returns a function that stops reading; the next collection sets every series to its idle value
 */
export function observeGauges<Name extends string>(
  meter: Meter,
  definitions: Readonly<Record<Name, GaugeDefinition>>,
  read: (report: ReportGauge<Name>) => Promise<void> | void,
): () => void {
  const gauges = new Map(
    Object.entries<GaugeDefinition>(definitions).map(([key, { name, unit, description, idle = 0 }]) => {
      const instrument = meter.createObservableGauge(name, { unit, description });
      return [key, { instrument, idle, series: new Map<string, Attributes>() }];
    }),
  );
  const instruments = [...gauges.values()].map(({ instrument }) => instrument);
  let isStopped = false;

  const collect = async (result: BatchObservableResult): Promise<void> => {
    const values = new Map<string, number>();
    const report: ReportGauge<Name> = (key, value, attributes) => {
      const id = JSON.stringify([key, attributes]);
      gauges.get(key)?.series.set(id, attributes);
      values.set(id, Math.max(value, values.get(id) ?? value));
    };
    // Deferred, because the SDK would skip the next callback of the list that it is iterating.
    if (isStopped) queueMicrotask(() => meter.removeBatchObservableCallback(collect, instruments));
    else await read(report);
    for (const { instrument, idle, series } of gauges.values())
      for (const [id, attributes] of series) result.observe(instrument, values.get(id) ?? idle, attributes);
  };
  meter.addBatchObservableCallback(collect, instruments);
  return () => void (isStopped = true);
}
