/** `npm run check`: all static checks. `--update` fixes formatting and the type snapshot. */
import embedScripts from './build/embed-scripts.mjs';
import { run, script } from './run.mjs';

const update = process.argv.includes('--update');

/** @type {readonly [title: string, command: string, ...args: string[]][]} */
const steps = [
  ['format', 'oxfmt', update ? '--write' : '--check'],
  ['lint', 'oxlint', '--type-aware', '--deny-warnings'],
  ['types', 'tsc', '-p', 'tsconfig.json'],
  ['types of the page', 'tsc', '-p', 'lib/console/page'],
  ['dependencies', 'depcruise', '--config', '.dependency-cruiser.mjs', '--output-type', 'err', 'lib'],
  ['unused code', 'knip', '--no-progress'],
  ['public types', 'node', 'scripts/build/public-types.mjs', ...(update ? ['--update'] : [])],
];

/** @type {string[]} */
const failed = [];
const remaining = steps.values();

async function runRemainingSteps() {
  for (const [title, command, ...args] of remaining) {
    const startedAt = performance.now();
    const problem = await run(command, args).then(
      () => undefined,
      (error) => error.message,
    );
    const seconds = ((performance.now() - startedAt) / 1000).toFixed(1);
    console.log(`${problem ? '✘' : '✔'} ${title} (${seconds} s)`);
    if (problem) console.log(`${problem}\n`);
    if (problem) failed.push(title);
  }
}

await script(async () => {
  await embedScripts();
  // with --update, a step may rewrite files that the next one reads
  await Promise.all(Array.from({ length: update ? 1 : 2 }, runRemainingSteps));
  if (failed.length > 0) throw new Error(`failed: ${failed.join(', ')}`);
});
