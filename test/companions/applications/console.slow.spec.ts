import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { build } from 'esbuild';
import { root, run } from '../../../scripts/run.mjs';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';

const PROGRAM = 'test/companions/applications/console-app';

let library: CompiledLibrary;

beforeAll(async () => {
  library = await CompiledLibrary.make(PROGRAM);
  const folder = dirname(library.pathOf('lib/index'));
  await run(process.execPath, [join(root, 'scripts/build/console-page.mjs'), join(folder, 'page'), folder]);
});

afterAll(() => library[Symbol.asyncDispose]());

it.each([
  ['cjs', 'express'],
  ['esm', 'fastify'],
] as const)(
  'the console works in an esbuild %s bundle on %s, and stays out of Swagger',
  async (format, platform) => {
    const program = library.pathOf(PROGRAM);
    const outfile = join(dirname(program), format === 'cjs' ? 'bundle.cjs' : 'bundle.mjs');
    const { warnings } = await build({
      entryPoints: [program],
      outfile,
      format,
      bundle: true,
      minify: true,
      platform: 'node',
      packages: 'external',
      alias: {
        'nestjs-interlock/console': library.pathOf('lib/console/index'),
        'nestjs-interlock': library.pathOf('lib/index'),
      },
    });
    const { stdout } = await promisify(execFile)(process.execPath, [outfile, platform]);
    expect(JSON.parse(stdout)).toEqual({
      documented: ['/orders'],
      files: ['<!doctype html>', 'EventSource', ':root'].map((text): unknown =>
        expect.stringContaining(text),
      ),
    });
    expect(warnings).toEqual([]);
  },
);
