/**
 * `npm run mutate -- FILE…` changes each condition, comparison and boolean of the files with StrykerJS, and lists the
 * changes that no test notices, and the specs that it has left out. `FILE:10-40` selects lines.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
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
    .filter((name) => name.endsWith('.spec.ts'))
    .map((name) => join(folder, name));
}

/**
 * Returns why a spec cannot run against the mutants, or undefined if it can.
 * @param {string} spec
 * @param {boolean} takesSlow
 */
function reasonToLeaveOut(spec, takesSlow) {
  if (spec.endsWith('.exhaustive.spec.ts')) return 'are exhaustive';
  if (!takesSlow && tierOf('nest-12', spec) !== 'quick') return 'are slow';
  if (prerequisitesOf(spec).length > 0) return 'need a server or another prerequisite';
  if (NEEDS_OWN_MODULES.test(readFileSync(join(root, spec), 'utf8')))
    return 'need their own copy of the library';
  return undefined;
}

/**
 * Divides the specs of the features into those that run, fastest first, and those that are left out, by reason.
 * @param {readonly string[]} targets
 */
function selectSpecs(targets) {
  const own = targets.map((target) => target.split('/')[1] ?? '');
  const features = [...new Set([...own, ...FEATURES])];
  /** @type {string[]} */
  const specs = [];
  /** @type {Map<string, string[]>} */
  const leftOut = new Map();
  for (const feature of features) {
    const takesSlow = own.includes(feature) && WITH_SLOW_SPECS.has(feature);
    for (const spec of [...specsIn(`lib/${feature}`), ...specsIn(`test/${feature}`)]) {
      const reason = reasonToLeaveOut(spec, takesSlow);
      if (reason === undefined) specs.push(spec);
      else leftOut.set(reason, [...(leftOut.get(reason) ?? []), spec]);
    }
  }
  const durations = readCommittedDurations();
  specs.sort((a, b) => (durations[a] ?? 0) - (durations[b] ?? 0));
  return { features, specs, leftOut };
}

/** @param {readonly string[]} specs */
function countByFolder(specs) {
  const folders = specs.map((spec) => dirname(spec)).sort();
  return [...new Set(folders)]
    .map((folder) => `${folders.filter((one) => one === folder).length} in ${folder}`)
    .join(', ');
}

/** @param {ReturnType<typeof selectSpecs>} selection */
function describeLeftOut({ features, specs, leftOut }) {
  const otherFolders = ['lib', 'test'].flatMap((parent) =>
    readdirSync(join(root, parent), { withFileTypes: true })
      .filter((entry) => entry.isDirectory() && !features.includes(entry.name))
      .map(({ name }) => `${parent}/${name}`)
      .filter((folder) => specsIn(folder).length > 0),
  );
  return [
    `The command runs only ${specs.length} specs. One that it leaves out may still notice a survivor.`,
    ...[...leftOut].map(([reason, files]) => `Left out, because they ${reason}: ${countByFolder(files)}.`),
    `Left out entirely: ${[...otherFolders, 'sample'].join(', ')}.`,
  ].join('\n\n');
}

await script(async () => {
  const targets = process.argv.slice(2).map(targetOf);
  if (targets.length === 0) throw new Error(USAGE);
  await ensure(['mutation']);
  await embedScripts();
  const selection = selectSpecs(targets);
  const env = { ...process.env, INTERLOCK_SAMPLE: 'true', INTERLOCK_SPECS: selection.specs.join('\n') };
  const args = [STRYKER, 'run', 'test/mutation/stryker.config.mjs', '--mutate', targets.join(',')];
  process.exitCode = spawnSync(process.execPath, args, { cwd: root, env, stdio: 'inherit' }).status ?? 1;
  // Printed last, because the list of survivors would push it out of sight.
  console.log(`\n${describeLeftOut(selection)}`);
});
