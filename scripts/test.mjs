/**
 * Runs Jest, after obtaining what the selected tests need. Without arguments it runs the quick tier; `--tier ci` runs the
 * rest of CI's selection, and `--tier all` every test in every variant. Other arguments are passed to Jest.
 *
 * Tests whose prerequisites cannot be obtained are listed at the end. With INTERLOCK_REQUIRE_ALL set, that is a failure.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { ensure, obtain } from './prerequisites.mjs';
import { root, script } from './run.mjs';
import { tell } from './tally-reporter.mjs';
import { prerequisitesOf, tierOf, workersFor } from './test-plan.mjs';

const JEST = createRequire(import.meta.url).resolve('jest/bin/jest');
const NODE_FLAGS = ['--experimental-vm-modules', '--disable-warning=ExperimentalWarning'];
const PROJECTS = ['nest-12', 'nest-11', 'nest-10'];
const TIERS = ['quick', 'ci', 'all'];

/** @typedef {{ project: string, file: string, needs: import('./prerequisites.mjs').Name[] }} TestFile */

/**
 * @param {readonly string[]} args
 * @param {'inherit' | 'pipe'} stdio
 * @param {Record<string, string>} [variables]
 */
function jest(args, stdio, variables) {
  const NODE_OPTIONS = [process.env['NODE_OPTIONS'], ...NODE_FLAGS].filter(Boolean).join(' ');
  const env = { ...process.env, ...variables, NODE_OPTIONS };
  return spawnSync(process.execPath, [JEST, ...args], { cwd: root, stdio, env, encoding: 'utf8' });
}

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
 * Runs Jest once per project and worker count, and adds up the results.
 * @param {readonly TestFile[]} tests
 */
function runFiles(tests) {
  const folder = mkdtempSync(join(tmpdir(), 'interlock-tally-'));
  const total = { passed: 0, failed: 0, skipped: 0, repeated: /** @type {string[]} */ ([]) };
  try {
    for (const project of PROJECTS)
      for (const workers of [4, 3, 2, 1]) {
        const files = tests
          .filter((test) => test.project === project && workersFor(test.file) === workers)
          .map(({ file }) => file);
        if (files.length === 0) continue;
        const INTERLOCK_TALLY = join(folder, `${project}-${workers}.json`);
        // the memory limit gives even a single worker its own process, which Jest ends if a test leaks a handle
        const args = ['--selectProjects', project, `--maxWorkers=${workers}`, '--workerIdleMemoryLimit=4GB'];
        if (jest([...args, '--runTestsByPath', ...files], 'inherit', { INTERLOCK_TALLY }).status !== 0)
          process.exitCode = 1;
        const tally = JSON.parse(readFileSync(INTERLOCK_TALLY, 'utf8'));
        total.passed += tally.passed;
        total.failed += tally.failed;
        total.skipped += tally.skipped;
        total.repeated.push(...tally.repeated);
      }
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  tell(total);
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

/** @param {string} tier */
async function runTier(tier) {
  if (!TIERS.includes(tier)) throw new Error(`Unknown tier "${tier}". Choose from: ${TIERS.join(', ')}.`);
  if (tier !== 'all') process.env['INTERLOCK_SAMPLE'] = 'true';
  const tests = PROJECTS.flatMap((project) =>
    listFiles(['--selectProjects', project])
      .filter((file) => tier === 'all' || tierOf(project, file) === tier)
      .map((file) => ({ project, file, needs: prerequisitesOf(file, project) })),
  );
  if (tests.length === 0) throw new Error(`The tier "${tier}" has no tests.`);
  const needs = tests.flatMap((test) => test.needs);
  if (tier !== 'quick') needs.push('mysql');
  if (process.env['INTERLOCK_REQUIRE_ALL']) await ensure(needs);
  // MongoDB takes 600 MB, too much to download for a first `npm test`
  const missing = await obtain(needs, tier === 'quick' ? ['mongodb'] : []);
  runFiles(tests.filter((test) => !test.needs.some((name) => missing.has(name))));
  if (missing.size > 0) reportMissing(tests, missing);
}

await script(async () => {
  const args = process.argv.slice(2);
  if (args.length === 0 || args[0] === '--tier') return runTier(args[1] ?? 'quick');
  const project =
    args.includes('--selectProjects') || args.includes('--config')
      ? args.find((arg) => arg === 'nest-10')
      : 'nest-10';
  await ensure(listFiles(args).flatMap((file) => prerequisitesOf(file, project)));
  process.exitCode = jest(args, 'inherit').status ?? 1;
});
