/**
 * Runs Jest, after obtaining what the selected tests need. Without arguments it runs the quick tier; `--tier ci` runs the
 * rest of CI's selection, and `--tier all` every test in every variant. `--tier internals` runs the tests that depend on
 * other libraries' internals, and `--tier coverage` reports which lines of `lib/` the tests reach.
 * `--part 2/3` after a tier runs the second of three parts that take about the same time.
 * `--changed [REV]` runs the static checks and the tests of a change. Other arguments are passed to Jest.
 *
 * Tests whose prerequisites cannot be obtained are listed at the end. With INTERLOCK_REQUIRE_ALL set, that is a failure.
 */
import { spawnSync } from 'node:child_process';
import { relative } from 'node:path';
import './check-platform.mjs';
import { jest, runTests } from './jest/run-jest.mjs';
import { ensure, obtain } from '../servers/prerequisites.mjs';
import { root, script } from '../run.mjs';
import { printSummary } from './jest/run-summary.mjs';
import { changedPaths, selectTests } from './changes.mjs';
import { longestFirst, readCommittedDurations, readDurations, recordDurations } from './durations.mjs';
import { partOf } from './parts.mjs';
import { checksInternals, countsForCoverage, needsBothCores, prerequisitesOf, tierOf } from './plan.mjs';

const PROJECTS = ['nest-12', 'nest-11', 'nest-10'];
const TIERS = ['quick', 'ci', 'internals', 'all'];
/** The tests mostly compute, and keep two cores about 85% busy. The extra workers fill their waits for servers. */
const WORKERS = 3;
const CI_WORKERS = 4;

/** @typedef {{ project: string, file: string, needs: import('../servers/prerequisites.mjs').Name[] }} TestFile */

/** @param {readonly string[]} args */
function listFiles(args) {
  const { status, stdout, stderr } = jest([...args, '--listTests'], 'pipe');
  if (status !== 0) throw new Error(`Jest could not list the tests:\n${stderr}`);
  return stdout
    .split('\n')
    .filter((line) => line.endsWith('.spec.ts'))
    .map((path) => relative(root, path));
}

/**
 * Runs all projects in one pool of workers, slowest files first, and then the files that need both cores.
 * @param {readonly TestFile[]} tests
 * @param {number} workers
 */
function runFiles(tests, workers) {
  const sorted = longestFirst(tests, readDurations());
  const runs = [
    { maxWorkers: workers, files: sorted.filter(({ file }) => !needsBothCores(file)) },
    { maxWorkers: 1, files: sorted.filter(({ file }) => needsBothCores(file)) },
  ];
  const results = runs.flatMap(({ maxWorkers, files }) => {
    if (files.length === 0) return [];
    const INTERLOCK_FILES = files.map(({ project, file }) => `${project} ${file}`).join('\n');
    // the memory limit gives even a single worker its own process, which Jest ends if a test leaks a handle
    return runTests([`--maxWorkers=${maxWorkers}`, '--workerIdleMemoryLimit=2GB'], { INTERLOCK_FILES });
  });
  recordDurations(results.flatMap(({ files }) => files));
  printSummary(results);
}

/**
 * @param {readonly TestFile[]} tests
 * @param {Awaited<ReturnType<typeof obtain>>} missing
 */
function reportMissing(tests, missing) {
  const rule = '='.repeat(80);
  console.log(`\n${rule}\nSOME TESTS WERE NOT RUN`);
  for (const [name, advice] of missing) {
    const files = new Set(tests.filter(({ needs }) => needs.includes(name)).map(({ file }) => file));
    console.log(`\nMissing: ${name}. ${advice}`);
    if (name === 'mysql') console.log('  The MySQL tests ran on MariaDB only.');
    for (const file of files) console.log(`  ${file}`);
  }
  console.log(rule);
}

function listTests() {
  return PROJECTS.flatMap((project) =>
    listFiles(['--selectProjects', project]).map((file) => ({ project, file, tier: tierOf(project, file) })),
  );
}

/**
 * @param {readonly { project: string, file: string }[]} selection
 * @param {string} tier decides on sampling, downloads and the number of workers
 */
async function runSelection(selection, tier) {
  if (tier !== 'all') process.env['INTERLOCK_SAMPLE'] = 'true';
  const tests = selection.map(({ project, file }) => ({
    project,
    file,
    needs: prerequisitesOf(file, project),
  }));
  const needs = tests.flatMap((test) => test.needs);
  // The SQL suites also run on MySQL if it is there.
  if (tier !== 'quick' && needs.includes('mariadb')) needs.push('mysql');
  if (process.env['INTERLOCK_REQUIRE_ALL']) await ensure(needs);
  // MongoDB takes 600 MB, too much to download for a first `npm test`
  const missing = await obtain(needs, tier === 'quick' ? ['mongodb'] : []);
  const runnable = tests.filter((test) => !test.needs.some((name) => missing.has(name)));
  runFiles(runnable, tier === 'ci' || tier === 'internals' ? CI_WORKERS : WORKERS);
  if (missing.size > 0) reportMissing(tests, missing);
}

/**
 * @param {string} tier
 * @param {string} [part] such as `2/3`
 */
async function runTier(tier, part = '1/1') {
  if (!TIERS.includes(tier)) throw new Error(`Unknown tier "${tier}". Choose from: ${TIERS.join(', ')}.`);
  const tests = listTests().filter((test) =>
    tier === 'internals' ? checksInternals(test.project, test.file) : tier === 'all' || test.tier === tier,
  );
  // The local record differs between machines, which must agree on the parts.
  const selection = partOf(tests, part, readCommittedDurations(), CI_WORKERS);
  if (selection.length === 0) throw new Error(`Part ${part} of the tier "${tier}" has no tests.`);
  await runSelection(selection, tier);
}

/** @param {string} name */
function passesScript(name) {
  const env = { ...process.env, INTERLOCK_SAMPLE: 'true' };
  return spawnSync(`npm run ${name}`, { cwd: root, env, stdio: 'inherit', shell: true }).status === 0;
}

/**
 * Runs every part even if an earlier one fails, so that one run shows all that a change broke.
 * @param {string} revision
 */
async function runChanged(revision) {
  const paths = await changedPaths(revision);
  console.log(`Paths changed since ${revision}: ${paths.length}. The static checks always run.`);
  const tests = listTests();
  const inCi = tests.filter(({ tier }) => tier !== 'exhaustive');
  const { files, scripts } = selectTests(paths, [...new Set(inCi.map(({ file }) => file))]);
  // A changed file of the exhaustive run is tested too, on one version of Nest.
  const selection = tests.filter(
    (test) => files.has(test.file) && (inCi.includes(test) || test.project === 'nest-12'),
  );

  const failed = passesScript('check') ? [] : ['npm run check'];
  if (selection.length > 0) await runSelection(selection, 'ci');
  if (process.exitCode) failed.push('tests');
  for (const name of scripts) if (!passesScript(name)) failed.push(`npm run ${name}`);
  if (failed.length > 0) throw new Error(`failed: ${failed.join(', ')}`);
}

/** Uses a single Jest run, because each run writes its own report. */
async function runCoverage() {
  process.env['INTERLOCK_SAMPLE'] = 'true';
  const project = ['--selectProjects', 'nest-12'];
  const files = listFiles(project).filter((file) => countsForCoverage(file));
  await ensure(files.flatMap((file) => prerequisitesOf(file)));
  printSummary([runTests([...project, '--coverage', '--runTestsByPath', ...files])]);
}

/** @param {readonly string[]} args for Jest */
function runsOnNest10(args) {
  if (args.includes('--config')) return false;
  if (args.includes('--selectProjects') && !args.includes('nest-10')) return false;
  return listFiles([...args, '--ignoreProjects', 'nest-12', 'nest-11']).length > 0;
}

await script(async () => {
  const args = process.argv.slice(2);
  if (args[0] === '--changed') return runChanged(args[1] ?? 'HEAD');
  if (args[0] === '--tier' && args.length > (args[2] === '--part' ? 4 : 2))
    throw new Error('A tier selects its own tests. Leave out --tier to pass other arguments to Jest.');
  if (args[0] === '--tier' && args[1] === 'coverage') return runCoverage();
  if (args[0] === '--tier' && args[2] === '--part') return runTier(args[1] ?? '', args[3] ?? '');
  if (args.length === 0 || args[0] === '--tier') return runTier(args[1] ?? 'quick');
  const project = runsOnNest10(args) ? 'nest-10' : undefined;
  await ensure(listFiles(args).flatMap((file) => prerequisitesOf(file, project)));
  printSummary([runTests(args)]);
});
