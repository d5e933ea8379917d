import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { SampleRuns } from './sample-run.js';

const folders = readdirSync(join(import.meta.dirname, '../../sample')).filter((name) => /^\d/.test(name));

let samples: SampleRuns;
beforeAll(async () => {
  samples = await SampleRuns.open();
});
afterAll(() => samples[Symbol.asyncDispose]());

describe('npm start', () => {
  it('lists all samples with --help', async () => {
    const { code, output } = await samples.start('--help').run;

    expect([...output.matchAll(/^ {2}(\d\S+) +\S.*$/gm)].map(([, folder]) => folder)).toEqual(folders);
    expect(code).toBe(0);
  });

  it.each(['99', 'redis'])('rejects the unknown sample %s and lists the available ones', async (name) => {
    const { code, output } = await samples.start(name).run;

    expect(output).toContain(`Unknown sample "${name}".`);
    for (const folder of folders) expect(output).toContain(folder);
    expect(code).toBe(2);
  });

  it.each(['2', '02', '02-nightly-report'])('resolves %s to sample 02', async (name) => {
    const { code, output } = await samples.start(name, '--help').run;

    expect(output).toContain('npm start -- 02 [flags]');
    expect(code).toBe(0);
  });

  it('prints the setup commands for the starter', async () => {
    const { code, output } = await samples.start('00').run;

    expect(output).toMatch(/cp -R sample\/00-starter .*npm pack .*npm install\n +npm start/s);
    expect(code).toBe(0);
  });
});

describe('The starter', () => {
  it('depends on a local tarball of the library, never on a registry package', () => {
    const manifest = readFileSync(join(import.meta.dirname, '../../sample/00-starter/package.json'), 'utf8');

    expect(JSON.parse(manifest)).toMatchObject({
      dependencies: { 'nestjs-interlock': 'file:nestjs-interlock.tgz' },
    });
  });
});
