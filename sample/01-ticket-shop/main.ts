/** `npm start`: three replicas, 20 seats, 300 buyers; each seat is sold exactly once. See README.md. */
import 'reflect-metadata';
import { startEtcd } from '../shared/etcd.js';
import { startMongodb } from '../shared/mongodb.js';
import { FlagError, runSample, type Cleanup } from '../shared/run-sample.js';
import { startQuorum } from '../shared/quorum.js';
import { BACKEND_OPTIONS, redisFor, type BackendFlags } from '../shared/redis.js';
import { simulateBuyers } from './demo/buyers.js';
import type { LockEventLog } from './shop/lock-events.controller.js';
import { startEmbeddedCluster } from './demo/embedded-cluster.js';
import type { Acquisition } from './demo/handoffs.js';
import { monitoringSummary } from './demo/monitoring.js';
import { startProcessCluster } from './demo/process-cluster.js';
import { GuardedSeatStore } from './shop/seat-store.js';
import { checkFault } from './demo/fault-injection.js';
import { BUYERS, ROWS, VIP } from './demo/venue.js';
import type { Replica, Cluster } from './demo/cluster.js';
import { heading, Summary } from './demo/summary.js';

const HELP = `npm start -- [flags]

  --backend memory|redis|redlock|etcd|mongodb
                           memory (default): three applications in one process, no server;
                           redis: three processes and a temporary redis-server;
                           redlock: three processes and five Redis servers, two of which stop mid-run;
                           etcd, mongodb: three processes and a temporary server
  --url redis://…          use an existing Redis server; implies --backend redis
  --no-lock                run without the lock, so seats are sold more than once
  --help                   show this help`;

await runSample({
  help: HELP,
  options: { ...BACKEND_OPTIONS, 'no-lock': { type: 'boolean', default: false } },
  successMessage: 'Every seat was sold exactly once.',
  run: async ({ 'no-lock': unlocked, ...flags }, cleanup) => {
    const store = new GuardedSeatStore();
    return run(await startCluster(flags, store, !unlocked, cleanup), store, !unlocked);
  },
});

async function startCluster(
  flags: BackendFlags,
  store: GuardedSeatStore,
  locked: boolean,
  cleanup: Cleanup,
): Promise<Cluster> {
  if (flags.backend === 'redlock') {
    if (flags.url !== undefined)
      throw new FlagError('The redlock backend starts its own five servers; remove --url.');
    const { urls, stopMinority } = await startQuorum(cleanup);
    return { ...(await startProcessCluster(urls, store, locked, cleanup)), stopMinority };
  }
  if (flags.backend === 'etcd' || flags.backend === 'mongodb') {
    if (flags.url !== undefined)
      throw new FlagError(`The ${flags.backend} backend starts its own server; remove --url.`);
    const start = flags.backend === 'etcd' ? startEtcd : startMongodb;
    return startProcessCluster([await start(cleanup)], store, locked, cleanup);
  }
  if (flags.backend !== undefined && !['memory', 'redis'].includes(flags.backend))
    throw new FlagError(
      `Unsupported backend "${flags.backend}"; use memory, redis, redlock, etcd or mongodb.`,
    );
  const redisUrl = await redisFor(flags, cleanup);
  return redisUrl === undefined
    ? startEmbeddedCluster(store, locked, cleanup)
    : startProcessCluster([redisUrl], store, locked, cleanup);
}

/** @returns a message for each failed check */
async function run(cluster: Cluster, store: GuardedSeatStore, locked: boolean): Promise<readonly string[]> {
  console.log(
    `Ticket shop: ${cluster.replicas.length} replicas, ${ROWS.flat().length} seats, ${BUYERS} buyers (${cluster.title})`,
  );
  console.log(`\n${heading(`Phase 1: sales by row${locked ? '' : ', no lock'}`)}`);
  const summary = await runSales(cluster, store);
  if (!locked || summary.problems().length > 0) return summary.problems();

  console.log('\nPhase 2: faults while a replica holds a lock');
  if (cluster.skippedFault) console.log(`  ${cluster.skippedFault}`);
  const problems = await Promise.all(
    cluster.faults.map((fault, index) =>
      checkFault(fault, `${VIP}-${index + 1}`, cluster.replicas[0], store),
    ),
  );
  return problems.filter((problem) => problem !== undefined);
}

async function runSales({ replicas, stopMinority }: Cluster, store: GuardedSeatStore): Promise<Summary> {
  const summary = new Summary(store);
  let stopping: Promise<void> | undefined;
  await simulateBuyers(replicas, {
    opened: () => summary.openRow(),
    responded: (result, row) => {
      summary.count(result);
      if (process.stdout.isTTY) process.stdout.write(`\r${summary.row(row)}`);
    },
    closed: (row) => {
      console.log(`${process.stdout.isTTY ? '\r' : ''}${summary.row(row)}`);
      stopping ??= stopMinority?.().then((count) => console.log(`     ${count} lock servers stopped`));
    },
  });
  await stopping;
  const acquisitions = await Promise.all(replicas.map(acquisitionsOf));
  console.log('');
  for (const line of summary.lines(acquisitions.flat())) console.log(line);
  for (const line of await monitoringSummary(replicas)) console.log(line);
  return summary;
}

async function acquisitionsOf({ name, url }: Replica): Promise<Acquisition[]> {
  const { turns: acquisitions } = (await (await fetch(`${url}/diary`)).json()) as LockEventLog;
  return acquisitions.map(({ key, fence, waitedMs }) => ({
    replica: name,
    seatId: key.replace('seat:', ''),
    fence: BigInt(fence),
    waitedMs,
  }));
}
