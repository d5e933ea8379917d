/**
 * `npm run model`: checks the model of the lease protocol (test/models/spin/lease.pml) with Spin, over all interleavings
 * within its bounds, and that its mutants fail. It needs Spin and a C compiler, and fails without them.
 * With `--if-changed`, it checks only a model that differs from the one of the newest release.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NEWEST } from '../../test/compat/releases.mjs';
import { ensure } from '../servers/prerequisites.mjs';
import { root, run, script } from '../run.mjs';
import { findCompiler, findProgram } from '../servers/programs.mjs';

const MODEL = join(root, 'test/models/spin/lease.pml');

/** @type {readonly { title: string, claim: string, define?: string, holds: boolean }[]} */
const CHECKS = [
  { title: 'the resource is safe, and beliefs do not overlap', claim: 'both', holds: true },
  { title: 'without fences, the resource is not safe', claim: 'resource', define: 'NO_FENCE', holds: false },
  {
    title: 'counted from the reply, beliefs overlap',
    claim: 'belief',
    define: 'FROM_THE_REPLY',
    holds: false,
  },
  {
    title: 'without fences kept for those who pass a lease on, the resource is not safe',
    claim: 'resource',
    define: 'NO_BLOCKS',
    holds: false,
  },
];

/** @param {typeof CHECKS[number]} check */
async function verify({ title, claim, define, holds }) {
  const cwd = mkdtempSync(join(tmpdir(), 'lease-model-'));
  try {
    const startedAt = performance.now();
    await run(findProgram('spin') ?? 'spin', [...(define ? [`-D${define}`] : []), '-a', MODEL], { cwd });
    await run(findCompiler() ?? 'cc', ['-O2', '-w', '-DSAFETY', '-DCOLLAPSE', '-o', 'pan', 'pan.c'], { cwd });
    const output = await run(join(cwd, 'pan'), ['-N', claim, '-m200000'], { cwd });
    const [, errors, states] = /errors: (\d+)\s+(\d+) states, stored\b/.exec(output) ?? [];
    // a search that was cut off proves nothing
    const isComplete =
      errors !== undefined && !/max search depth too small|out of memory|Search not completed/.test(output);
    const isAsExpected = holds ? errors === '0' && isComplete : errors === '1';
    const seconds = ((performance.now() - startedAt) / 1_000).toFixed(1);
    console.log(`${isAsExpected ? '✔' : '✘'} ${title}: ${states} states, ${errors} errors (${seconds} s)`);
    if (!isAsExpected) throw new Error(`The model is not as it should be: ${title}.\n${output}`);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/** Whether the newest release has this model, under any path. */
async function isReleased() {
  const hash = (await run('git', ['hash-object', MODEL])).trim();
  return (await run('git', ['ls-tree', '-r', NEWEST.commit, 'test'])).includes(hash);
}

await script(async () => {
  if (process.argv.includes('--if-changed') && (await isReleased())) {
    console.log(
      `The Spin model is the one that was checked for ${NEWEST.version}. \`npm run model\` checks it again.`,
    );
    return;
  }
  await ensure(['spin', 'compiler']);
  for (const check of CHECKS) await verify(check);
});
