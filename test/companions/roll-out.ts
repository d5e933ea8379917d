import { afterAll, afterEach, beforeAll, expect } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { until } from '../support/until.js';
import { startReplica, type Outcome, type Replica } from './replica.js';

const open = new Set<Replica>();

afterEach(async () => {
  const left = [...open];
  for (const replica of left) replica.finish();
  await Promise.all(left.map(async (replica) => replica.close()));
});

/** Resources to close after each test. */
function closeLater({ url, finish, close }: Replica): Replica {
  const replica = {
    url,
    finish,
    close: async () => {
      if (open.delete(replica)) await close();
    },
  };
  open.add(replica);
  return replica;
}

/** An instance in this process. */
export async function inside(...given: Parameters<typeof startReplica>): Promise<Replica> {
  return closeLater(await startReplica(...given));
}

/**
 * Runs instances as child processes, for code that Jest cannot load or that is a per-process singleton.
 *
 * @param program a path from this folder, without its extension
 * @param first modules to preload
 * @returns a function that starts one instance
 */
export function useProgram(program: string, ...first: string[]): (url: string) => Promise<Replica> {
  const file = `test/companions/${program}`;
  let library: CompiledLibrary;
  beforeAll(async () => {
    library = await CompiledLibrary.make(file);
  });
  afterAll(async () => library[Symbol.asyncDispose]());
  return async (serverUrl) => {
    const flags = first.flatMap((name) => ['--import', `./${name}`]);
    const child = spawn(process.execPath, [...flags, library.pathOf(file), serverUrl], {
      cwd: import.meta.dirname,
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const ended = once(child, 'exit');
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const { value: url } = await lines.next();
    if (url === undefined) throw new Error(`${program} did not start`);
    return closeLater({
      url,
      finish: () => void child.stdin.write('\n'),
      close: async () => {
        child.kill();
        // Nest re-raises the signal after running its hooks
        expect(await ended).toEqual([null, 'SIGTERM']);
      },
    });
  };
}

/**
 * Simulates a rolling deployment: the newer instance requests a key that the older one holds while shutting down.
 * Asserts that each holds the lock to the end of its work, in turn, and that nothing remains on the server.
 *
 * @param locks a lock service on the same server
 * @param request makes the instance process order 7 under its lock
 */
export async function rollOut(
  locks: LockService,
  start: () => Promise<Replica>,
  request: (replica: Replica) => Promise<Outcome>,
): Promise<void> {
  const seen = async () => (await locks.inspect('order:7')) ?? { holders: [], waiting: 0 };
  const older = await start();
  const first = request(older);
  await until(async () => (await seen()).holders.length === 1, 'the older replica is at work');
  const newer = await start();
  const second = request(newer);
  await until(async () => (await seen()).waiting === 1, 'the newer one waits for its turn');
  newer.finish();
  const closed = older.close();
  older.finish();
  const outcomes = await Promise.all([first, second]);
  expect(outcomes).toEqual(Array(2).fill(expect.objectContaining({ order: '7', held: true })));
  expect(outcomes[1]?.fence).toBeGreaterThan(outcomes[0]?.fence ?? Infinity);
  await closed;
  await newer.close();
  const left: string[] = [];
  for await (const { key } of locks.list('order:')) left.push(key);
  expect(left).toEqual([]);
}

/** Sends a request without keep-alive. */
export async function post<T>(url: string, body: object = {}): Promise<T> {
  const headers = { 'content-type': 'application/json', connection: 'close' };
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) });
  const answer = await response.text();
  if (!response.ok) throw new Error(`${response.status}: ${answer}`);
  return JSON.parse(answer) as T;
}

interface Server {
  readonly url: string;
  stop(): Promise<void>;
}

/** A server for one test file, with a lock service for the tests. */
export function useServer<S extends Server>(start: () => Promise<S>, backend: (url: string) => LockBackend) {
  let server: S;
  let locks: LockService;
  beforeAll(async () => {
    server = await start();
    locks = new LockService(backend(server.url), { prefix: 'interlock' });
  });
  afterAll(async () => {
    await locks.stop();
    await server.stop();
  });
  return {
    get it() {
      return server;
    },
    get url() {
      return server.url;
    },
    get locks() {
      return locks;
    },
  };
}

export const useRedis = () => useServer(() => RedisServer.start(), redis);
