import { whyAbsent } from '../libraries/absence.js';
import type { LockLibrary, ServerName } from '../libraries/library.js';
import type { Rig } from '../harness/rig.js';

/** A workload, the entries that run it, and how the results are reported. */
export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly entries: readonly Entry[];
  /** The servers that it needs in addition to Redis. */
  readonly servers?: readonly ServerName[];
  /** Samples per entry and round; default 1. Shorter samples are taken under more similar conditions. */
  readonly samples?: number;
  /** The maximum number of rounds, for slow scenarios. */
  readonly rounds?: number;
  /** Whether an unmeasured round runs first; default true. */
  readonly warmUp?: boolean;
  /** Whether the entries run at the same time, which suits only counts. */
  readonly isConcurrent?: boolean;
  readonly columns: readonly Column[];
  readonly targets: readonly Target[];
}

/** One row of a scenario. */
export interface Entry<On = Rig> {
  readonly name: string;
  /** Takes one sample. */
  measure(rig: On): Promise<Measurement | Remark>;
}

/** The reason for a missing figure. The entry is not run again, and its row shows this instead. */
export interface Remark {
  readonly remark: string;
}

export interface Measurement {
  /** One or more values. */
  readonly values: readonly number[];
  /** Requests sent to the server for `acquisitions`. */
  readonly calls: number;
  readonly acquisitions: number;
  /** Extra figures by name. */
  readonly extra?: Readonly<Record<string, number>>;
}

/** The samples of one scenario, by entry name. */
export type Results = ReadonlyMap<string, readonly Measurement[]>;

export interface Column {
  readonly title: string;
  readonly digits: number;
  figure(name: string, results: Results): number;
}

/** A performance target. */
export interface Target {
  readonly title: string;
  readonly digits: number;
  figure(results: Results): number;
  readonly limit: number;
  readonly side: 'at most' | 'at least';
}

/** A target for one cell of a scenario's table. */
export function targetOf(column: Column, side: Target['side'], limit: number, entry = 'interlock'): Target {
  const title = entry === 'interlock' ? column.title : `${entry}, ${column.title}`;
  return { title, digits: column.digits, figure: (results) => column.figure(entry, results), side, limit };
}

/** A library that cannot be loaded gets a remark. */
export function entriesOf(
  libraries: readonly LockLibrary[],
  measure: (library: LockLibrary, rig: Rig) => Promise<Measurement | Remark>,
): Entry[] {
  return libraries.map((library) => ({
    name: library.name,
    async measure(rig) {
      const why = await whyAbsent(library);
      return why === undefined ? measure(library, rig) : { remark: `not run: ${why}` };
    },
  }));
}

/** The entries that measure this library. If none is named after it, all of them do. */
export function oursOf(entries: readonly Entry[]): readonly Entry[] {
  const named = entries.filter((entry) => entry.name.startsWith('interlock'));
  return named.length > 0 ? named : entries;
}
