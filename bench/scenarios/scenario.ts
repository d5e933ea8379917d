import { whyAbsent } from '../libraries/absence.js';
import type { Library, ServerName } from '../libraries/library.js';
import { safeties } from '../libraries/safeties.js';
import type { Rig } from '../harness/rig.js';

/** A workload, the entries that run it, and how the results are reported. */
export interface Scenario {
  readonly name: string;
  readonly title: string;
  readonly entries: readonly Entry[];
  /** The server it needs in addition to Redis. */
  readonly server?: ServerName;
  readonly moreServers?: readonly ServerName[];
  /** Samples per entry and round; default 1. Shorter samples are taken under more similar conditions. */
  readonly samples?: number;
  /** The maximum number of rounds, for slow scenarios. */
  readonly rounds?: number;
  /** Whether an unmeasured round runs first; default true. */
  readonly warmUp?: boolean;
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
  /** @param all the results of this and all earlier scenarios, by name */
  figure(results: Results, all: ReadonlyMap<string, Results>): number;
  readonly limit: number;
  readonly side: 'at most' | 'at least';
}

/** A library that cannot be loaded or fails gets a remark. A failure of this library ends the run. */
export function entriesOf<Who extends Library<unknown>>(
  libraries: readonly Who[],
  measure: (library: Who, rig: Rig) => Promise<Measurement | Remark>,
): Entry[] {
  return libraries.map((library) => ({
    name: library.name,
    async measure(rig) {
      const why = await whyAbsent(library);
      if (why !== undefined) return { remark: `not run: ${why}` };
      try {
        return await measure(library, rig);
      } catch (error) {
        if (library.name.startsWith('interlock') || safeties.some(({ name }) => name === library.name))
          throw error;
        await rig.replaceAll();
        return { remark: `failed: ${reasonOf(error)}` };
      }
    },
  }));
}

/** Drops the stack trace of a worker's error. */
function reasonOf(error: unknown): string {
  const [first = ''] = String(error).split('\n');
  return first.replace(/^.*Error: /, '');
}
