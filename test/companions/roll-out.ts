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

/** Whatever a test starts; it is closed after it. */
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

/** A replica in this process. */
export async function inside(...given: Parameters<typeof startReplica>): Promise<Replica> {
  return closeLater(await startReplica(...given));
}

/**
 * Replicas in processes of their own, for what Jest cannot load, or what there is one of in a process.
 *
 * @param program beside this file, without its ending
 * @param first what is loaded before it
 * @returns starts one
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
    const { value: url } = (await lines.next()) as IteratorResult<string, undefined>;
    if (url === undefined) throw new Error(`${program} did not start`);
    return closeLater({
      url,
      finish: () => void child.stdin.write('\n'),
      close: async () => {
        child.kill();
        // as Nest has it when its hooks have run
        expect(await ended).toEqual([null, 'SIGTERM']);
      },
    });
  };
}

/**
 * A deployment: the newer replica gets a request for what the older one is still at work on, and the older one closes. Each
 * has its lock to the end of its work, one after the other, and nothing is left on the server.
 *
 * @param locks of the test, on the same server
 * @param request has the replica work on the order 7, under its lock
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

/** The answer of a replica, by a connection that is not kept for another request. */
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

/** A server for the tests of a file, and locks of their own on it. */
export function useServer<S extends Server>(start: () => Promise<S>, backend: (url: string) => LockBackend) {
  let server: S;
  let locks: LockService;
  beforeAll(async () => {
    server = await start();
    locks = new LockService(backend(server.url));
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
