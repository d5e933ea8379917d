import { spawnSync } from 'node:child_process';
import { expect, it } from '@jest/globals';
import { root } from '../../../scripts/run.mjs';
import { variants } from '../../support/variants.js';
import { MUTANTS } from './mutants.js';

/** `model.slow.spec.ts` shows that these seeds pass without a mutant. */
const SEEDS = 6_000;
const LIMIT_MS = 120_000;

it.each(variants(MUTANTS))(
  'the model detects the mutant: $name',
  ({ name, violation }) => {
    const args = ['test/models/sharing/main.ts', '--seeds', String(SEEDS), '--mutant', name];
    const { stdout, stderr } = spawnSync(process.execPath, ['--import', './scripts/ts.mjs', ...args], {
      cwd: root,
      env: { ...process.env, NODE_OPTIONS: '' },
      encoding: 'utf8',
      timeout: LIMIT_MS,
    });
    expect(stdout + stderr).toContain(`: ${violation}: `);
  },
  LIMIT_MS,
);
