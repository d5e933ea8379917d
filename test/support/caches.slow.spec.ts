/** The caches of the test harness must never return a stale result. */
import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { buildIfChanged } from '../../scripts/build/build-record.mjs';
import { compile } from '../../scripts/compile.mjs';

let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'interlock-caches-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function write(path: string, text: string = randomUUID()): void {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), text);
}

it('compiles a file again after an edit', () => {
  const url = pathToFileURL(join(folder, 'edited.ts')).href;
  for (const value of [1, 2, 1])
    expect(compile(url, `export const value: number = ${value};`)).toContain(`value = ${value};`);
});

describe('the build', () => {
  const build = jest.fn(async () =>
    write('dist/index.js', readFileSync(join(folder, 'lib/index.ts'), 'utf8')),
  );

  beforeEach(async () => {
    write('lib/index.ts');
    await buildIfChanged(folder, build);
    build.mockClear();
  });

  it('is skipped if nothing has changed', async () => {
    await buildIfChanged(folder, build);
    expect(build).not.toHaveBeenCalled();
  });

  it.each([
    'lib/index.ts',
    'lib/new/file.sql',
    'scripts/build/main.mjs',
    'tsconfig.build.json',
    'node_modules/.package-lock.json',
    'dist/index.js',
  ])('runs again after a change of %s', async (path) => {
    write(path);
    await buildIfChanged(folder, build);
    expect(build).toHaveBeenCalledTimes(1);
  });

  it('runs again after it has failed', async () => {
    write('lib/index.ts');
    await expect(buildIfChanged(folder, () => Promise.reject(new Error('a type error')))).rejects.toThrow();
    await buildIfChanged(folder, build);
    expect(build).toHaveBeenCalledTimes(1);
  });
});
