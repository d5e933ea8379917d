import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { IS_SAMPLED } from '../../support/variants.js';
import { CELLS, type Cell } from './cells.js';
import { FAULTS, type Letter } from './fault-table.js';
import { rowsOf } from './report.js';
import { play, type Run } from './runner.js';
import { WORLDS } from './worlds.js';

/** The folders of lib/backends, and what their backends are called in the table of faults; `sql` is what two share. */
const LETTERS: Readonly<Record<string, readonly Letter[]>> = {
  memory: ['M'],
  redis: ['R', 'S', 'C', 'L'],
  postgres: ['P'],
  mysql: ['Y'],
  zookeeper: ['Z'],
  etcd: ['E'],
  sql: [],
};
/** Each plays one of its variants, another one each day; `npm run faults` plays all. */
const DAY = Math.floor(Date.now() / 86_400_000);
/** What no machine excuses, however busy: two at once, and an unhandled rejection. */
const SAFETY = /^I[127] /;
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

  it('has a world for each backend that is built', () => {
    const built = folders.flatMap<string>((folder) => LETTERS[folder] ?? [folder]);
    expect(new Set(Object.keys(WORLDS))).toEqual(new Set(built));
  });

  it('has a cell for each fault that a backend can meet', () => {
    const applicable = FAULTS.flatMap(({ number, on }) =>
      on.filter((letter) => letter in WORLDS).map((letter) => `${number}${letter}`),
    );
    expect(CELLS.map(({ name }) => name)).toEqual(applicable);
    expect(CELLS.length).toBeGreaterThanOrEqual(117);
  });

  it('has every fault and every backend in its sample', () => {
    expect(new Set(sampleCells().map(({ fault }) => fault))).toEqual(new Set(FAULTS));
    expect(new Set(sampleCells().map(({ letter }) => letter))).toEqual(new Set(Object.keys(WORLDS)));
  });

  it(
    '[6, 14, 16, 21, 22, 24, 25, 33, 37, 47] breaks no promise in any of its cells',
    async () => {
      const seed = Date.now() % 1_000_000;
      const cells = IS_SAMPLED ? sampleCells() : CELLS;
      const runs: Run[] = await play({ cells, runs: 1, first: DAY, seed });
      expect(runs).toHaveLength(cells.length);
      const unsafe = runs.flatMap((run) =>
        run.violations.filter((text) => SAFETY.test(text)).map((text) => `${run.cell.name}: ${text}`),
      );
      expect({ seed, unsafe }).toEqual({ seed, unsafe: [] });

      // a busy machine may be too late once; a defect is so again
      const late = CELLS.filter((cell) => runs.some((run) => run.cell === cell && run.violations.length > 0));
      const again = late.length > 0 ? await play({ cells: late, runs: 2, first: DAY, seed }) : [];
      const violations = again.some((run) => run.violations.length > 0) ? rowsOf([...runs, ...again]) : [];
      expect({ seed, violations: violations.flatMap((row) => row.violations) }).toEqual({
        seed,
        violations: [],
      });
    },
    LIMIT_MS,
  );
});
