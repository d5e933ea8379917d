/** URLs, flags and errors that are specific to MongoDB. command-line.slow.spec.ts runs the lock commands on it. */
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { spawn } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { inTime } from './in-time.js';
import { mongodb } from '../../lib/backends/mongodb/index.js';
import { runCommandLine } from '../../lib/cli/run.js';
import { Locks } from '../../lib/core/locks.js';
import { freePort } from '../support/network/ports.js';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { until } from '../support/until.js';

const LOCATION = ['--database', 'shop', '--collection', 'locks'];
const LISTED = { code: 0, output: expect.stringMatching(/^seat:12 +exclusive +web-1 /m) };

let server: MongodbServer;
let url: string;
let holder: Locks;

beforeAll(async () => {
  server = await MongodbServer.start();
  const user = await server.enableAuth();
  await server.db.command({ grantRolesToUser: user.username, roles: [{ role: 'readWrite', db: 'shop' }] });
  url = server.urlFor(user);
  holder = new Locks(mongodb(url, { database: 'shop', collection: 'locks' }), {
    prefix: 'interlock',
    identity: 'web-1',
  });
  await holder.acquire('seat:12');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(async () => {
  await holder?.stop();
  await server?.stop();
});

/** Runs a command and checks that it prints no password. */
async function run(...args: string[]): Promise<{ code: number; output: string }> {
  const stream = new PassThrough();
  const code = await runCommandLine(args, {
    input: Readable.from(['']),
    output: stream,
    notes: stream,
    environment: { INTERLOCK_PREFIX: 'interlock' },
  });
  const output = await text(stream.end());
  expect(output).not.toContain('secret');
  return inTime({ code, output });
}

describe('the command line on a standalone MongoDB with authentication', () => {
  it('finds the locks in the given database and collection', async () => {
    expect(await run('ls', '--url', url, ...LOCATION)).toEqual(LISTED);
    expect(await run('doctor', '--url', url, ...LOCATION)).toEqual({
      code: 0,
      output: expect.stringContaining('✔ handed a lock to a waiter'),
    });
  });

  it.each(['ls', 'doctor'])('%s reports a missing collection and does not create it', async (command) => {
    expect(await run(command, '--url', url)).toEqual({
      code: 1,
      output: expect.stringContaining('--database and --collection'),
    });
    expect(await server.db.listCollections().toArray()).toEqual([]);
  });

  it('warns of a missing TTL index in doctor and does not create it', async () => {
    const collection = await server.client.db('shop').createCollection('unindexed');

    const result = await run('doctor', '--url', url, '--database', 'shop', '--collection', 'unindexed');

    expect(result).toEqual({ code: 0, output: expect.stringMatching(/^! .*TTL index/m) });
    expect(await collection.indexes()).toHaveLength(1);
  });

  it('resolves a mongodb+srv:// URL', async () => {
    const records = {
      SRV: [{ name: 'db.shop.localhost', port: server.port, priority: 0, weight: 0 }],
      TXT: [['authSource=app']],
    };
    const { lookup } = dns;
    jest
      .spyOn(dns.promises, 'resolve')
      .mockImplementation(((_name: string, type: keyof typeof records) =>
        Promise.resolve(records[type])) as typeof dns.promises.resolve);
    jest
      .spyOn(dns, 'lookup')
      .mockImplementation(((_name: string, options: dns.LookupOptions, done: () => void) =>
        lookup('127.0.0.1', options, done)) as typeof dns.lookup);
    const srvUrl = 'mongodb+srv://locks:secret@cluster.shop.localhost/shop?tls=false';

    expect(await run('ls', '--url', srvUrl, '--collection', 'locks')).toEqual(LISTED);
  });

  it.each<[string, () => string[], RegExp]>([
    ['a wrong password', () => ['--url', url.replace('secret', 'secret2')], /authentication failed/],
    ['an unescaped password', () => ['--url', url.replace('secret', 'secret:secret')], /--url/],
    ['an unknown URL option', () => ['--url', `${url}?speed=3`], /The driver rejects --url/],
    ['a missing privilege', () => ['--url', url, '--database', 'other'], /readWrite/],
    ['an invalid collection', () => ['--url', url, '--collection', 'a$b'], /^--collection is "a\$b"/],
    ['a URL in place of the database', () => ['--url', url, '--database', url], /^--database is /],
  ])('explains %s without referring to the API', async (_name, args, message) => {
    const { code, output } = await run('ls', ...args());

    expect(code).not.toBe(0);
    expect(output).toMatch(message);
    expect(output).not.toContain('mongodb(');
  });

  it('reports an unreachable server', async () => {
    const result = await run('ls', '--url', url.replace(server.address, `127.0.0.1:${await freePort()}`));

    expect(result).toEqual({ code: 1, output: expect.stringMatching(/cannot be reached.*--url/) });
  });

  it('serves the console, which lists and releases locks', async () => {
    await holder.acquire('seat:13');
    await using library = await CompiledLibrary.make();
    const args = ['console', '--url', url, ...LOCATION, '--port', '0', '--write', '--json', '--for', '1m'];
    const child = spawn(process.execPath, [library.pathOf('lib/cli/main'), ...args], {
      env: { ...process.env, INTERLOCK_PREFIX: 'interlock' },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const exited = once(child, 'exit');
    const failed = text(child.stderr).then((notes) => {
      throw new Error(inTime({ notes }).notes);
    });
    try {
      const { url: page } = JSON.parse(String(await Promise.race([once(child.stdout, 'data'), failed]))) as {
        url: string;
      };
      const read = async (path: string): Promise<string> => (await fetch(page + path)).text();
      await until(async () => (await read('locks')).includes('seat:13'), 'the lock is listed');
      await until(async () => (await read('state')).includes(server.address), 'the server is listed');
      expect(await read('state')).not.toContain('secret');

      const response = await fetch(`${page}act`, {
        method: 'POST',
        headers: {
          'content-type': 'application/json',
          'x-interlock-console': '1',
          origin: new URL(page).origin,
        },
        body: JSON.stringify({ type: 'release-lock', key: 'seat:13' }),
      });

      expect(await response.json()).toMatchObject({ done: true });
      expect(await holder.inspect('seat:13')).toBeNull();
    } finally {
      child.kill('SIGINT');
    }
    expect(await exited).toEqual([0, null]);
  });
});
