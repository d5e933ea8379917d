import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { commitSeed } from '../../support/commit-seed.js';
import { reportRetry } from '../../support/report-retry.js';
import { timingFailure } from '../../../lib/testing/contract/overload-detector.js';
import { ServerStartError } from '../../support/servers/server-start-error.js';
import { IS_SAMPLED } from '../../support/variants.js';
import { CELLS, type Cell } from './cells.js';
import { FAULTS, faultOf, INVARIANTS, type Invariant, type Letter } from './fault-table.js';
import { counted, runMatrix, verdictOf, type Run } from './runner.js';
import { TOPOLOGIES } from './topologies/index.js';

/** Maps the folders of lib/backends to their letters in the fault table. */
const LETTERS: Readonly<Record<string, readonly Letter[]>> = {
  memory: ['M'],
  redis: ['R', 'S', 'C'],
  redlock: ['L'],
  postgres: ['P'],
  mysql: ['Y'],
  zookeeper: ['Z'],
  etcd: ['E'],
  mongodb: ['G', 'D'],
  shared: [],
};
/** Selects the variant of each scenario and its random choices. `npm run faults -- --runs N` covers the others. */
const SEED = commitSeed();
const LIMIT_MS = 1_800_000;

/** One cell per fault, on the backend that has the fewest so far. */
function sampleCells(): Cell[] {
  const sample: Cell[] = [];
  const load = ({ letter }: Cell): number => sample.filter((cell) => cell.letter === letter).length;
  for (const fault of FAULTS.toSorted((one, other) => one.on.length - other.on.length)) {
    const candidates = CELLS.filter((cell) => cell.fault === fault);
    sample.push(...candidates.sort((one, other) => load(one) - load(other)).slice(0, 1));
  }
  return sample;
}

describe('the fault matrix', () => {
  const folders = readdirSync(join(import.meta.dirname, '../../../lib/backends'), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => name);

  it('has a topology for each backend', () => {
    const built = folders.flatMap<string>((folder) => LETTERS[folder] ?? [folder]);
    expect(new Set(Object.keys(TOPOLOGIES))).toEqual(new Set(built));
  });

  it('has a cell for each fault that applies to a backend', () => {
    const applicable = FAULTS.flatMap(({ number, on }) =>
      on.filter((letter) => letter in TOPOLOGIES).map((letter) => `${number}${letter}`),
    );
    expect(CELLS.map(({ name }) => name)).toEqual(applicable);
    expect(CELLS.length).toBeGreaterThanOrEqual(117);
  });

  it('has every fault and every backend in its sample', () => {
    expect(new Set(sampleCells().map(({ fault }) => fault))).toEqual(new Set(FAULTS));
    expect(new Set(sampleCells().map(({ letter }) => letter))).toEqual(new Set(Object.keys(TOPOLOGIES)));
  });

  it('counts a wrong result for every invariant in every fault', () => {
    const wrong = Object.keys(INVARIANTS).map((name) => ({ invariant: name as Invariant, text: 'wrong' }));
    for (const fault of FAULTS) expect(counted(fault, wrong)).toEqual(wrong);
  });

  it('counts a missed deadline only in the faults that have it', () => {
    const late = [{ invariant: 'I4', text: 'slow', isLate: true }] as const;
    expect([counted(faultOf(4), late), counted(faultOf(5), late)]).toEqual([late, []]);
  });

  it('excuses only missed deadlines and servers that did not start', () => {
    const { violations, defects } = verdictOf(
      [new ServerStartError('no port'), timingFailure(new Error('slow')), new Error('actor crashed')],
      [
        { invariant: 'I6', text: 'recovery took 2 s', isLate: true },
        { invariant: 'I6', text: 'granted without a majority' },
      ],
    );
    expect(violations).toHaveLength(5);
    expect(defects).toEqual([expect.stringContaining('actor crashed'), 'I6 granted without a majority']);
  });

  it(
    'violates no invariant in any cell',
    async () => {
      const cells = IS_SAMPLED ? sampleCells() : CELLS;
      // Beside the other topologies, a majority write of the MongoDB replica set exceeds the actors' call timeout.
      const groups = [
        cells.filter(({ letter }) => letter !== 'G'),
        cells.filter(({ letter }) => letter === 'G'),
      ];
      const runs: Run[] = [];
      for (const group of groups)
        runs.push(...(await runMatrix({ cells: group, runs: 1, first: SEED, seed: SEED })));
      expect(runs).toHaveLength(cells.length);
      const describeAll = (some: readonly Run[], kind: 'defects' | 'violations'): string[] =>
        some.flatMap((run) =>
          run[kind].map((text) => `${run.cell.name} run ${run.nth}, seed ${SEED}: ${text}`),
        );
      expect(describeAll(runs, 'defects')).toEqual([]);

      // Load may cause one missed deadline or failed server start, but a defect repeats it on an idle machine.
      for (const late of runs.filter(({ violations }) => violations.length > 0)) {
        const again = await runMatrix({ cells: [late.cell], runs: 1, first: SEED, seed: SEED });
        expect(describeAll(again, 'violations')).toEqual([]);
        reportRetry(`the fault matrix: ${describeAll([late], 'violations').join('; ')}`);
      }
    },
    LIMIT_MS,
  );
});
