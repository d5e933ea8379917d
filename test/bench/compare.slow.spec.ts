import { expect, jest, test } from '@jest/globals';
import { failSafe } from '../../bench/harness/failures.js';
import { compare } from '../../bench/harness/sampling.js';
import { whyAbsent } from '../../bench/libraries/absence.js';
import { fastestPeerColumn } from '../../bench/scenarios/columns.js';
import {
  targetOf,
  type Scenario,
  type Entry,
  type Measurement,
  type Remark,
} from '../../bench/scenarios/scenario.js';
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
  const { table } = sectionOf(some, results, remarks, 0);

  expect(asked.filter((name) => name === 'late')).toHaveLength(3);
  expect([...results.keys()]).toEqual(['steady']);
  expect(table.rows).toEqual([
    ['late', 'not finished'],
    ['steady', '1'],
  ]);
});

test('measures the others after a peer has failed, and compares with the remaining peers', async () => {
  const logged = jest.spyOn(console, 'error').mockImplementation(() => undefined);
  const replaceAll = jest.fn(async () => {});
  const entries = [
    entry('interlock', [6, 6, 6].map(value), []),
    entry('broken', [value(9)], []),
    entry('steady', [2, 2, 2].map(value), []),
  ];
  const some = { ...scenario(entries), columns: [fastestPeerColumn('× peer', ['broken', 'steady'])] };

  const { results, remarks } = await compare(some, entries.map(failSafe), 2, {
    quick: false,
    replaceAll,
  } as unknown as Rig);
  logged.mockRestore();

  expect(sectionOf(some, results, remarks, 0).table.rows).toEqual([
    ['interlock', '3.00'],
    ['broken', 'failed: asked too often'],
    ['steady', '1.00'],
  ]);
  expect(replaceAll).toHaveBeenCalledTimes(1);
});

test('a target whose peers have no figures is missed', () => {
  const targets = [targetOf(fastestPeerColumn('× peer', ['broken']), 'at least', 2)];
  const results = new Map([['interlock', [value(1)]]]);

  const { bars } = sectionOf({ ...scenario([]), targets }, results, new Map(), 0);

  expect(bars).toMatchObject([{ title: '× peer: – (at least 2)', passes: false }]);
});

test('reports why a library cannot be loaded', async () => {
  const load = (): Promise<never> => Promise.reject(new Error('Cannot find package\nand more'));

  expect(await whyAbsent({ load })).toBe('Cannot find package');
});
