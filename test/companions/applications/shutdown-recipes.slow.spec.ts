/** Runs the shutdown code of the production page as printed, and compares it with `enableShutdownHooks()` alone. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlink, writeFile } from 'node:fs/promises';
import { Agent, get, request } from 'node:http';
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

function sectionUnder(heading: string): string {
  const [, rest = ''] = textOf('docs/guides/production.md').split(`\n### ${heading}\n`);
  return rest.split('\n##')[0] ?? '';
}

function printed(heading: string): string {
  const [code] = blocksOf(sectionUnder(heading), 'ts');
  if (code === undefined) throw new Error(`The production page has no snippet under "${heading}".`);
  return code;
}

/**
 * Resolves at the first event of a stream. Like a browser, it opens the stream again when it ends, on the same
 * connection if that is still open.
 */
function listen(url: string, agent: Agent): Promise<void> {
  return new Promise((resolve, reject) => {
    const open = (): void => {
      get(url, { agent }, (response) => {
        response.on('data', (chunk: Buffer) => chunk.includes('data:') && resolve());
        response.on('end', () => setTimeout(open, 100)).on('error', reject);
      }).on('error', reject);
    };
    open();
  });
}

/** Sends SIGTERM twice during two locked requests, one of which has lost its client, and an optional stream. */
async function shutDown(code: string, streamPath?: string) {
  await server.it.call('FLUSHALL');
  const recipe = library.pathOf('test/companions/recipe');
  await writeFile(recipe, compile(pathToFileURL(recipe.replace(/js$/, 'ts')).href, code));
  const child = spawn(process.execPath, [library.pathOf(PROGRAM), server.url, recipe], {
    env: { ...process.env, NODE_OPTIONS: '' },
  });
  const agent = new Agent({ keepAlive: true });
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
    if (streamPath) await listen(`${lines[0]}${streamPath}`, agent);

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
    await until(() => child.exitCode !== null || child.signalCode !== null, 'the process has exited');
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
    agent.destroy();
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

test('the flush in a hook adds the spans of the requests that Nest waits for', async () => {
  const flush = /`(await .+?)` in an `onApplicationShutdown` hook/.exec(sectionUnder('Flushing traces'))?.[1];
  const code = `export const providers = [class { async onApplicationShutdown() { ${flush}; } }]; ${WITH_HOOKS}`;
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

test('ending the event streams lets the process exit, and the requests still finish', async () => {
  const code = `${printed('Server-sent events')}
    export const providers = [];
    export const controllers = [NewsController];
    ${WITH_HOOKS}`;
  expect(await shutDown(code, '/news')).toEqual({
    ...GRACEFUL,
    exit: 'SIGTERM',
    exports: [],
    hasLoggedError: false,
  });
});
