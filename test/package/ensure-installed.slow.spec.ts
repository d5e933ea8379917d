/** Runs the installer of `npm start` and `npm test` with npm, in a small project that needs no registry. */
import { existsSync } from 'node:fs';
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { root, run } from '../../scripts/run.mjs';

/** Like the real build, it needs a development dependency, and `npm ci` starts it. */
const BUILD = `node -e "require('compiler'); require('fs').writeFileSync('built', '')"`;
const MANIFEST = {
  scripts: { build: BUILD, postprepare: BUILD, start: 'node scripts/ensure-installed.mjs' },
  dependencies: { runtime: 'file:runtime' },
  devDependencies: { compiler: 'file:compiler' },
};

let cwd: string;
const npm = (args: string, env: NodeJS.ProcessEnv = {}): Promise<string> =>
  run('npm', [...args.split(' '), '--offline', '--no-audit'], { cwd, env: { ...process.env, ...env } });

beforeEach(async () => {
  cwd = await mkdtemp(join(tmpdir(), 'interlock-install-'));
  for (const file of ['scripts/ensure-installed.mjs', 'scripts/run.mjs'])
    await cp(join(root, file), join(cwd, file));
  await writeFile(join(cwd, 'package.json'), JSON.stringify(MANIFEST));
  for (const name of ['runtime', 'compiler']) {
    await mkdir(join(cwd, name));
    await writeFile(join(cwd, name, 'package.json'), JSON.stringify({ name, version: '1.0.0' }));
    await writeFile(join(cwd, name, 'index.js'), '');
  }
  await npm('install --package-lock-only --ignore-scripts');
});
afterEach(() => rm(cwd, { recursive: true }));

it('builds a fresh clone under ignore-scripts, and installs only once', async () => {
  const env = { npm_config_ignore_scripts: 'true' };
  expect(await npm('start', env)).toContain('Installing');
  expect(existsSync(join(cwd, 'built'))).toBe(true);
  expect(await npm('start', env)).not.toContain('Installing');
});

it('repairs an install that NODE_ENV=production has left without the build tools', async () => {
  const env = { NODE_ENV: 'production' };
  await expect(npm('ci', env)).rejects.toThrow("Cannot find module 'compiler'");
  await npm('start', env);
  expect(existsSync(join(cwd, 'built'))).toBe(true);
});

it('fails if the build does', async () => {
  await writeFile(join(cwd, 'compiler/index.js'), 'process.exit(1)');
  await expect(npm('start', { npm_config_ignore_scripts: 'true' })).rejects.toThrow(
    'then run `npm run build`',
  );
});
