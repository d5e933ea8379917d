/**
 * `npm run bench:against -- commit [--release --only name,name --sets n --rounds n --quick]`: alternates between the library of
 * the working tree and that of a commit, using the current benchmarks.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../../scripts/run.mjs';
import { ensure } from '../../scripts/servers/prerequisites.mjs';
import { choiceOf, countOf } from '../harness/selection.js';
import { compare, type Comparison } from '../harness/sampling.js';
import { oursOf, type Scenario, type Entry } from '../scenarios/scenario.js';
import { scenarios } from '../scenarios/index.js';
import { print, show } from '../report/sections.js';
import { changesOf } from './changes.js';
import { Side } from './side.js';
import { commitOf, makeTree } from './trees.js';

/** The fast paths that every release compares with its predecessor. `hot-key` includes local handoff. */
const RELEASE_SCENARIOS = [
  'sequential',
  'callers',
  'hand-off-across',
  'hot-key',
  'shared-key',
  'decorator',
  'route-free',
  'once-per-key',
  'postgres-once-per-key',
  'durable-postgres-contended',
  'durable-postgres-shared-key',
];

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', multiple: true, default: [] },
    release: { type: 'boolean', default: false },
    sets: { type: 'string', default: '2' },
    rounds: { type: 'string', default: '5' },
    quick: { type: 'boolean', default: false },
  },
});
const [name, another] = positionals;
if (name === undefined || another !== undefined)
  throw new Error('Name one commit to compare with, as in `npm run bench:against -- HEAD`.');
const sets = countOf('--sets', options.sets);
const rounds = countOf('--rounds', options.rounds);
const chosen = choiceOf([...(options.release ? RELEASE_SCENARIOS : []), ...options.only]);
const commit = await commitOf(name);

await ensure();
const folder = join(root, '.tmp', `against-${process.pid}`);
process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
const trees = [
  { name: 'before', tree: await makeTree(join(folder, 'old'), commit) },
  { name: 'now', tree: await makeTree(join(folder, 'new')) },
];

/** Uses fresh servers and processes, because one of two identical processes can stay faster for its whole life. */
async function playSet(scenario: Scenario, entries: readonly Entry[], nth: number): Promise<Comparison[]> {
  const sides = (nth % 2 === 0 ? trees : trees.toReversed()).map(({ name, tree }) => ({
    name,
    side: new Side(tree, scenario.name, options.quick),
  }));
  try {
    await Promise.all(sides.map(({ side }) => side.ready));
    const comparisons = [];
    for (const entry of entries) {
      const field = sides.map(({ name, side }) => ({ name, measure: () => side.measure(entry.name) }));
      comparisons.push(await compare(scenario, field, rounds, options));
    }
    return comparisons;
  } finally {
    await Promise.all(sides.map(({ side }) => side.stop()));
  }
}

function rowsOf({ columns }: Scenario, entry: string, played: readonly Comparison[]): string[][] {
  const remarks = new Map(played.flatMap(({ remarks }) => [...remarks]));
  // an older library may lack what is measured
  if (remarks.has('now')) process.exitCode = 1;
  if (remarks.size > 0) return [...remarks].map((remark) => [entry, remark.join(': ')]);
  const [before = [], now = []] = trees.map(({ name }) =>
    played.flatMap(({ results }) => results.get(name) ?? []),
  );
  return changesOf(columns, entry, { before, now }).map((change) => [
    `${entry}: ${change.column.title}`,
    ...[change.before, change.now].map((figure) => show(figure, change.column.digits)),
    ...[change.times, ...change.range].map((figure) => show(figure, 2)),
    String(now.length),
  ]);
}

for (const scenario of chosen(scenarios)) {
  const startedAt = performance.now();
  const entries = oursOf(chosen(scenario.entries));
  const played: Comparison[][] = [];
  for (let nth = 0; nth < sets; nth++) played.push(await playSet(scenario, entries, nth));
  const rows = entries.flatMap((entry, at) =>
    rowsOf(
      scenario,
      entry.name,
      played.flatMap((set) => set[at] ?? []),
    ),
  );
  const head = ['', commit, 'now', '× before', 'from', 'to', 'pairs'];
  print({ title: scenario.name, tookMs: performance.now() - startedAt, table: { head, rows }, bars: [] });
}
