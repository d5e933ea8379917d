/** `npm start -- 02`: four replicas schedule four jobs every second. See README.md. */
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { startMongodb } from '../shared/mongodb.js';
import { FlagError, runSample, type Cleanup } from '../shared/run-sample.js';
import { BACKEND_OPTIONS, redisFor, type BackendFlags } from '../shared/redis.js';
import { startZookeeper } from '../shared/zookeeper.js';
import { startEmbeddedCluster } from './demo/embedded-cluster.js';
import { startProcessCluster } from './demo/process-cluster.js';
import type { History, Replica, Cluster } from './demo/cluster.js';
import { Summary } from './demo/summary.js';
import { nowMs } from './report/event-log.js';

const HELP = `npm start -- 02 [flags]

  --backend memory|redis|zookeeper|mongodb
                 memory (default): four applications in one process, no server;
                 redis, zookeeper, mongodb: four processes and a temporary server
  --url …        redis://… or zookeeper://…: use an existing server instead of --backend
  --help         show this help`;

const NAMES = ['replica-1', 'replica-2', 'replica-3', 'replica-4'];

await runSample({
  help: HELP,
  options: BACKEND_OPTIONS,
  successMessage: 'Every tick ran exactly once.',
  run,
});

/** @returns a message for each failed check */
async function run(flags: BackendFlags, cleanup: Cleanup): Promise<readonly string[]> {
  const history: History = [];
  const url = await serverFor(flags, cleanup);
  const cluster =
    url === undefined
      ? await startEmbeddedCluster(NAMES, history, cleanup)
      : await startProcessCluster(url, NAMES, history, cleanup);
  console.log(`Nightly report: ${NAMES.length} replicas, 4 jobs every second (${cluster.title})\n`);

  await nextLeader(history, 0);
  const first = await waitUntilMidTick();
  await sleep(3_000);
  await replaceLeader('resigns', (leader) => leader.resign(), cluster, history);
  await sleep(3_000);
  await replaceLeader(cluster.fault, (leader) => leader.injectFault(), cluster, history);
  await sleep(3_000);
  const last = await waitUntilMidTick();

  // Exclude the last tick: on a loaded machine it may not have been reported yet.
  const ticks = Array.from({ length: last - first - 1 }, (_, index) => first + 1 + index);
  const summary = new Summary(history, ticks);
  console.log('');
  for (const line of summary.lines()) console.log(line);
  return summary.problems;
}

async function serverFor(flags: BackendFlags, cleanup: Cleanup): Promise<string | undefined> {
  const { backend, url } = flags;
  if (backend === 'mongodb') {
    if (url !== undefined) throw new FlagError('The mongodb backend starts its own server; remove --url.');
    return startMongodb(cleanup);
  }
  if (url?.startsWith('zookeeper://')) return url;
  if (backend === 'zookeeper' && url === undefined) return startZookeeper(cleanup);
  if (backend !== undefined && !['memory', 'redis', 'zookeeper'].includes(backend))
    throw new FlagError(`Unsupported backend "${backend}"; use memory, redis, zookeeper or mongodb.`);
  return redisFor(flags, cleanup);
}

/** Waits until halfway between two ticks, so that a fault does not interrupt a running job. */
async function waitUntilMidTick(): Promise<number> {
  await sleep(1_000 - (Date.now() % 1_000) + 500);
  return Math.floor(Date.now() / 1_000);
}

async function replaceLeader(
  description: string,
  act: (leader: Replica) => unknown,
  { replicas }: Cluster,
  history: History,
): Promise<void> {
  await waitUntilMidTick();
  // Look up the leader after the wait: on a loaded machine, a late renewal may have changed it.
  const elections = history.filter((entry) => entry.type === 'elected');
  const leader = replicas.find(({ name }) => name === elections.at(-1)?.replica);
  if (!leader) throw new Error('No leader was elected');
  const fromMs = nowMs();
  void act(leader);
  const next = await nextLeader(history, elections.length);
  console.log(
    `  leader ${leader.name} ${description}: ${next.replica} takes over after ${Math.round(next.atMs - fromMs)} ms`,
  );
}

async function nextLeader(history: History, before: number): Promise<History[number]> {
  for (;;) {
    const next = history.filter((entry) => entry.type === 'elected')[before];
    if (next) return next;
    await sleep(5);
  }
}
