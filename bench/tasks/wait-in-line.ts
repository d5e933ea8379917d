import { once } from 'node:events';
import { createConnection } from 'node:net';
import { text } from 'node:stream/consumers';
import { LockService } from 'nestjs-interlock';
import { zookeeper, type ZookeeperOptions } from 'nestjs-interlock/zookeeper';
import { TTL_MS } from '../libraries/library.js';
import { monotonicMs } from '../meters/monotonic.js';
import { sum } from '../meters/stats.js';
import { serverUrl } from './instances.js';

export interface WaitInLineTerms {
  readonly recipe: Required<ZookeeperOptions>['recipe'];
  readonly key: string;
  readonly waiters: number;
}

export interface WaitInLine {
  readonly tookMs: number;
  /** Watch events that the server sent. */
  readonly events: number;
  readonly requests: number;
}

/** Measures how a queue of waiters, each with its own session, drains after a release. */
export async function waitInLine({ recipe, key, waiters }: WaitInLineTerms): Promise<WaitInLine> {
  const replicas = Array.from(
    { length: waiters + 1 },
    () =>
      new LockService(zookeeper(serverUrl(), { recipe }), {
        prefix: 'interlock',
        ttl: TTL_MS,
        wait: Infinity,
      }),
  );
  for (const replica of replicas) await replica.start();
  const [holder, ...others] = replicas;
  const lease = await holder?.acquire(key);
  const turns = others.map(async (replica) => {
    const waits = new Promise<void>((resolve) => {
      replica.events$.subscribe(({ type }) => type === 'waiting' && resolve());
    });
    const had = replica.acquire(key).then((own) => own.release());
    await waits;
    return { had };
  });
  const waiting = await Promise.all(turns);
  const before = await countsOf(serverUrl());
  const startedAtMs = monotonicMs();
  await lease?.release();
  await Promise.all(waiting.map(({ had }) => had));
  const tookMs = monotonicMs() - startedAtMs;
  const after = await countsOf(serverUrl());
  await Promise.all(replicas.map((replica) => replica.stop()));
  return { tookMs, events: after.events - before.events, requests: after.requests - before.requests };
}

/** Reads the server's statistics. */
async function countsOf(url: string): Promise<{ events: number; requests: number }> {
  const [, host = '', port] = /^(.*):(\d+)$/.exec(url) ?? [];
  const socket = createConnection(Number(port), host);
  await once(socket, 'connect');
  socket.write('mntr');
  const answer = await text(socket);
  const figures = (name: RegExp): number[] =>
    [...answer.matchAll(/^zk_(\S+)\s+(\S+)$/gm)].flatMap(([, one = '', value]) =>
      name.test(one) ? Number(value) : [],
    );
  return {
    events: sum(figures(/^sum_node_\w+_watch_count$/)),
    requests: sum(figures(/^packets_received$/)),
  };
}
