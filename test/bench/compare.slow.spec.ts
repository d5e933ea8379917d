import { expect, test } from '@jest/globals';
import { compare } from '../../bench/harness/sampling.js';
import { whyAbsent } from '../../bench/libraries/absence.js';
import type { Scenario, Entry, Measurement, Remark } from '../../bench/scenarios/scenario.js';
import { sectionOf } from '../../bench/report/sections.js';
import type { Rig } from '../../bench/harness/rig.js';

const rig = { quick: false } as Rig;

function scenario(entries: readonly Entry[]): Scenario {
  const column = { title: 'turns', digits: 0, figure: (name: string) => (name === 'steady' ? 1 : NaN) };
  return { name: 'some', title: 'Some', columns: [column], targets: [], entries };
}

function entry(name: string, turns: (Measurement | Remark)[], asked: string[]): Entry {
  return {
    name,
    measure() {
      asked.push(name);
      const turn = turns.shift();
      return turn ? Promise.resolve(turn) : Promise.reject(new Error('asked too often'));
    },
  };
}

const value = (figure: number): Measurement => ({ values: [figure], calls: 0, acquisitions: 1 });

test('rotates the order of entries and discards the first round', async () => {
  const asked: string[] = [];
  const entries = ['a', 'b'].map((name) => entry(name, [1, 2, 3].map(value), asked));

  const { results } = await compare(scenario(entries), entries, 2, rig);

  expect(asked).toEqual(['a', 'b', 'b', 'a', 'a', 'b']);
  expect(results.get('a')?.map(({ values }) => values)).toEqual([[2], [3]]);
});

test('stops running an entry after a remark, and shows the remark in its row', async () => {
  const asked: string[] = [];
  const steady = entry('steady', [1, 2, 3].map(value), asked);
  const late = entry('late', [value(1), value(2), { remark: 'not finished' }], asked);
  const some = scenario([late, steady]);

  const { results, remarks } = await compare(some, some.entries, 2, rig);
  const { table } = sectionOf(some, results, remarks, new Map(), 0);

  expect(asked.filter((name) => name === 'late')).toHaveLength(3);
  expect([...results.keys()]).toEqual(['steady']);
  expect(table.rows).toEqual([
    ['late', 'not finished'],
    ['steady', '1'],
  ]);
});

test('reports why a library cannot be loaded', async () => {
  const load = (): Promise<never> => Promise.reject(new Error('Cannot find package\nand more'));

  expect(await whyAbsent({ load })).toBe('Cannot find package');
});
