import type { Scenario, Entry, Measurement, Results } from '../scenarios/scenario.js';
import { collectGarbage } from '../meters/garbage.js';
import type { Rig } from './rig.js';

/** The result of a scenario: samples for some entries, and a remark for each of the others. */
export interface Comparison {
  readonly results: Results;
  readonly remarks: ReadonlyMap<string, string>;
}

/** Interleaves the entries, rotating their order each time. */
export async function compare<On extends Pick<Rig, 'quick'>>(
  { samples: usualTurns = 1, rounds: most = Infinity, warmUp = true, isConcurrent = false }: Scenario,
  field: readonly Entry<On>[],
  rounds: number,
  rig: On,
): Promise<Comparison> {
  const results = new Map<string, Measurement[]>();
  const remarks = new Map<string, string>();
  const turns = rig.quick ? 1 : usualTurns;
  const first = warmUp && !rig.quick ? -turns : 0;
  const sample = async (entry: Entry<On>, turn: number): Promise<void> => {
    if (remarks.has(entry.name)) return;
    collectGarbage();
    const measurement = await entry.measure(rig);
    if ('remark' in measurement) remarks.set(entry.name, measurement.remark);
    else if (turn >= 0) results.set(entry.name, [...(results.get(entry.name) ?? []), measurement]);
  };
  for (let turn = first; turn < Math.min(rounds, most) * turns; turn++) {
    const shift = (turn - first) % field.length;
    const order = [...field.slice(shift), ...field.slice(0, shift)];
    if (isConcurrent) await Promise.all(order.map((entry) => sample(entry, turn)));
    else for (const entry of order) await sample(entry, turn);
  }
  for (const name of remarks.keys()) results.delete(name);
  const inOrder = field.flatMap(({ name }) => {
    const measurements = results.get(name);
    return measurements ? [[name, measurements] as const] : [];
  });
  return { results: new Map(inOrder), remarks };
}
