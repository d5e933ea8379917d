/**
 * `npm run mutate -- FILE…` changes each condition, comparison and boolean of the files with StrykerJS, and lists the
 * changes that no test notices. `FILE:10-40` selects lines.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import embedScripts from '../build/embed-scripts.mjs';
import { root, script } from '../run.mjs';
import { ensure } from '../servers/prerequisites.mjs';
import { readCommittedDurations } from './durations.mjs';
import { prerequisitesOf, tierOf } from './plan.mjs';

const STRYKER = 'test/mutation/node_modules/@stryker-mutator/core/bin/stryker.js';
const USAGE = 'Name source files in lib, as in `npm run mutate -- lib/core/lease/lease.ts:10-40`.';
/** The quick specs of these folders always run, because much of the core is tested only through the features. */
const FEATURES = ['core', 'locks', 'leadership', 'jobs', 'sharding'];
/** Elsewhere, slow specs may need a fresh library, as for a warning that it logs only once. */
const WITH_SLOW_SPECS = new Set(['core', 'leadership', 'jobs', 'sharding', 'queues']);
/** Marks the specs that cannot share one copy of the library with others. */
const NEEDS_OWN_MODULES = /unstable_mockModule|resetModules|isolateModules|await import\(/;

/** @param {string} argument a path, optionally with a range of lines */
function targetOf(argument) {
  const target = relative(root, resolve(argument));
  const file = target.replace(/:\d+-\d+$/, '');
  if (/^lib\/.+(?<!\.spec)\.ts$/.test(file) && existsSync(join(root, file))) return target;
  throw new Error(`"${argument}" is not a TypeScript source of the library. ${USAGE}`);
}

/** @param {string} folder */
function specsIn(folder) {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?<!\.exhaustive)\.spec\.ts$/.test(name))
    .map((name) => join(folder, name));
}

/**
 * The specs that need no server, fastest first.
 * @param {readonly string[]} targets
 */
function selectSpecs(targets) {
  const own = targets.map((target) => target.split('/')[1] ?? '');
  const specs = [...new Set([...own, ...FEATURES])].flatMap((folder) => {
    const takesSlow = own.includes(folder) && WITH_SLOW_SPECS.has(folder);
    return [...specsIn(`lib/${folder}`), ...specsIn(`test/${folder}`)].filter(
      (spec) => takesSlow || tierOf('nest-12', spec) === 'quick',
    );
  });
  const durations = readCommittedDurations();
  return specs
    .filter((spec) => prerequisitesOf(spec).length === 0)
    .filter((spec) => !NEEDS_OWN_MODULES.test(readFileSync(join(root, spec), 'utf8')))
    .sort((a, b) => (durations[a] ?? 0) - (durations[b] ?? 0));
}

await script(async () => {
  const targets = process.argv.slice(2).map(targetOf);
  if (targets.length === 0) throw new Error(USAGE);
  if (Number.parseInt(process.versions.node, 10) < 22)
    throw new Error(`StrykerJS needs Node.js 22 or later, but this is ${process.version}.`);
  await ensure(['mutation']);
  await embedScripts();
  const env = { ...process.env, INTERLOCK_SAMPLE: 'true', INTERLOCK_SPECS: selectSpecs(targets).join('\n') };
  const args = [STRYKER, 'run', 'test/mutation/stryker.config.mjs', '--mutate', targets.join(',')];
  process.exitCode = spawnSync(process.execPath, args, { cwd: root, env, stdio: 'inherit' }).status ?? 1;
});
