import { spawnSync } from 'node:child_process';
import { expect, it } from '@jest/globals';
import { root } from '../../../scripts/run.mjs';
import { variants } from '../../support/variants.js';
import { MUTANTS } from './mutants.js';

const LIMIT_MS = 240_000;

it.each(variants(MUTANTS))(
  'the comparison with plain Nest detects the mutant: $name',
  ({ name, transport, setup, difference }) => {
    const args = [
      'test/locks/handlers/main.ts',
      '--transport',
      transport,
      '--setup',
      setup,
      '--mutant',
      name,
    ];
    const { stdout, stderr } = spawnSync(process.execPath, ['--import', './scripts/ts.mjs', ...args], {
      cwd: root,
      env: { ...process.env, NODE_OPTIONS: '' },
      encoding: 'utf8',
      timeout: LIMIT_MS,
    });
    expect(stdout + stderr).toContain(difference);
  },
  LIMIT_MS,
);
