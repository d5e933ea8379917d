/** Runs the shutdown code of the production page as printed, and compares it with `enableShutdownHooks()` alone. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlink, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { compile } from '../../../scripts/ts-hooks.mjs';
import { blocksOf, root, textOf } from '../../docs/pages.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { until, untilReady } from '../../support/until.js';
import { useRedis } from '../roll-out.js';

const PROGRAM = 'test/companions/applications/shutdown-recipes-app';
const WITH_HOOKS = 'export const install = (app) => app.enableShutdownHooks();';
const GRACEFUL = { status: 201, closings: ['closing at SIGTERM'], held: [] };

const server = useRedis();
let library: CompiledLibrary;

beforeAll(async () => {
  library = await CompiledLibrary.make(PROGRAM);
  // Unlike Nest 12, Nest 11 abandons the shutdown if a hook rejects, and runs it again at a second `close()`.
  await symlink(
    join(root, 'test/nest-11/node_modules'),
    join(dirname(library.pathOf('lib')), 'node_modules'),
  );
});

afterAll(async () => library[Symbol.asyncDispose]());

function printed(heading: string): string {
  const [, section = ''] = textOf('docs/operations/production.md').split(`\n### ${heading}\n`);
  const [code] = blocksOf(section, 'ts');
  if (code === undefined) throw new Error(`The production page has no snippet under "${heading}".`);
  return code;
}

/** Sends SIGTERM twice during two locked requests, one of which has lost its client. */
async function shutDown(code: string) {
  await server.it.call('FLUSHALL');
  const recipe = library.pathOf('test/companions/recipe');
  await writeFile(recipe, compile(pathToFileURL(recipe.replace(/js$/, 'ts')).href, code));
  const child = spawn(process.execPath, [library.pathOf(PROGRAM), server.url, recipe], {
    env: { ...process.env, NODE_OPTIONS: '' },
  });
  try {
    const closed = once(child, 'close');
    const lines: string[] = [];
    const logged = (start: string) => lines.filter((line) => line.startsWith(start));
    let errors = '';
    createInterface(child.stdout).on('line', (line) => lines.push(line));
    child.stderr.on('data', (chunk: Buffer) => (errors += chunk.toString()));
    // The process may have died, which the result shows.
    child.stdin.on('error', () => undefined);
    await untilReady(async () => lines.length > 0 || child.exitCode !== null, 'the application has started');
    expect(errors).toBe('');

    const response = fetch(`${lines[0]}/awaited`, { method: 'POST', headers: { connection: 'close' } }).then(
      ({ status }) => status,
      () => 'reset',
    );
    const abandoned = request(`${lines[0]}/abandoned`, { method: 'POST' }).on('error', () => undefined);
    abandoned.end();
    await until(() => logged('started').length === 2, 'both requests are at work');
    abandoned.destroy();

    child.kill('SIGTERM');
    await until(() => logged('closing').length > 0, 'the shutdown has begun');
    child.kill('SIGTERM');
    child.stdin.write('\n');
    const [exitCode, signal] = (await closed) as [number | null, string | null];

    const held: string[] = [];
    for await (const { key } of server.locks.list('order:')) held.push(key);
    return {
      status: await response,
      closings: logged('closing'),
      held,
      exit: exitCode ?? signal,
      exports: logged('exported'),
      hasLoggedError: errors.includes('The collector is down.'),
    };
  } finally {
    child.kill('SIGKILL');
  }
}

test('the shutdown hooks alone finish the requests, but export no span', async () => {
  expect(await shutDown(`export const providers = []; ${WITH_HOOKS}`)).toEqual({
    ...GRACEFUL,
    exit: 'SIGTERM',
    exports: [],
    hasLoggedError: false,
  });
});

test('the provider adds the spans of the requests that Nest waits for', async () => {
  const code = `${printed('Flushing traces')} export const providers = [TraceFlusher]; ${WITH_HOOKS}`;
  expect(await shutDown(code)).toEqual({
    ...GRACEFUL,
    exit: 'SIGTERM',
    exports: ['exported awaited'],
    hasLoggedError: true,
  });
});

test('the signal handler adds the spans of all locked work', async () => {
  const code = `${printed('Your own signal handler')}
    export const providers = [];
    export const install = (app) => Object.assign(globalThis, { app });`;
  expect(await shutDown(code)).toEqual({
    ...GRACEFUL,
    exit: 0,
    exports: ['exported awaited', 'exported abandoned'],
    hasLoggedError: true,
  });
});
