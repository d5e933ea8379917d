/** `npm start`: three replicas, 20 seats, 300 buyers; each seat is sold exactly once. See README.md. */
import 'reflect-metadata';
import { startEtcd } from '../shared/etcd.js';
import { FlagError, perform, type Cleanup } from '../shared/perform.js';
import { startQuorum } from '../shared/quorum.js';
import { BACKEND_OPTIONS, redisFor, type BackendFlags } from '../shared/redis.js';
import { rushes } from './play/buyers.js';
import type { Diary } from './shop/diary.controller.js';
import { embeddedStage } from './play/embedded-stage.js';
import type { Turn } from './play/hand-offs.js';
import { seenFromOutside } from './play/outside.js';
import { processStage } from './play/process-stage.js';
import { GuardedSeatStore } from './shop/seat-store.js';
import { secondAct } from './play/second-act.js';
import { BUYERS, ROWS, VIP } from './play/hall.js';
import type { Replica, Stage } from './play/stage.js';
import { heading, Summary } from './play/summary.js';

const HELP = `npm start -- [flags]

  --backend memory|redis|redlock|etcd
                           memory (default): three applications in one process, no server;
                           redis: three processes, and a redis-server that is started for them;
                           redlock: the same with five of them, of which two are stopped on the way;
                           etcd: three processes, and an etcd that is started for them
  --url redis://…          a redis-server that runs already; implies --backend redis
  --no-lock                leave the lock away, and see seats being sold twice
  --help                   print this`;

await perform({
  help: HELP,
  options: { ...BACKEND_OPTIONS, 'no-lock': { type: 'boolean', default: false } },
  moral: 'Every seat was sold exactly once.',
  play: async ({ 'no-lock': unlocked, ...flags }, cleanup) => {
    const store = new GuardedSeatStore();
    return play(await stageFor(flags, store, !unlocked, cleanup), store, !unlocked);
  },
});

async function stageFor(
  flags: BackendFlags,
  store: GuardedSeatStore,
  locked: boolean,
  cleanup: Cleanup,
): Promise<Stage> {
  if (flags.backend === 'redlock') {
    if (flags.url !== undefined)
      throw new FlagError('The backend redlock starts five servers itself; leave --url away.');
    const { urls, stopSome } = await startQuorum(cleanup);
    return { ...(await processStage(urls, store, locked, cleanup)), stopSome };
  }
  if (flags.backend === 'etcd') {
    if (flags.url !== undefined)
      throw new FlagError('The backend etcd starts a server itself; leave --url away.');
    return processStage([await startEtcd(cleanup)], store, locked, cleanup);
  }
  if (flags.backend !== undefined && !['memory', 'redis'].includes(flags.backend))
    throw new FlagError(`There is no backend "${flags.backend}" here; use memory, redis, redlock or etcd.`);
  const redisUrl = await redisFor(flags, cleanup);
  return redisUrl === undefined
    ? embeddedStage(store, locked, cleanup)
    : processStage([redisUrl], store, locked, cleanup);
}

/** @returns what went wrong, in sentences */
async function play(stage: Stage, store: GuardedSeatStore, locked: boolean): Promise<readonly string[]> {
  console.log(
    `Ticket shop: ${stage.replicas.length} replicas, ${ROWS.flat().length} seats, ${BUYERS} buyers (${stage.title})`,
  );
  console.log(`\n${heading(`First act: row by row${locked ? '' : ', no lock'}`)}`);
  const summary = await firstAct(stage, store);
  if (!locked || summary.problems().length > 0) return summary.problems();

  console.log('\nSecond act: accidents, while a replica holds a lock');
  const problems = await Promise.all(
    stage.accidents.map((accident, index) =>
      secondAct(accident, `${VIP}-${index + 1}`, stage.replicas[0], store),
    ),
  );
  return problems.filter((problem) => problem !== undefined);
}

async function firstAct({ replicas, stopSome }: Stage, store: GuardedSeatStore): Promise<Summary> {
  const summary = new Summary(store);
  let stopping: Promise<void> | undefined;
  await rushes(replicas, {
    opened: () => summary.openRow(),
    answered: (answer, row) => {
      summary.count(answer);
      if (process.stdout.isTTY) process.stdout.write(`\r${summary.row(row)}`);
    },
    closed: (row) => {
      console.log(`${process.stdout.isTTY ? '\r' : ''}${summary.row(row)}`);
      stopping ??= stopSome?.().then((count) => console.log(`     ${count} lock servers are stopped`));
    },
  });
  await stopping;
  const turns = await Promise.all(replicas.map(turnsOf));
  console.log('');
  for (const line of summary.lines(turns.flat())) console.log(line);
  for (const line of await seenFromOutside(replicas)) console.log(line);
  return summary;
}

async function turnsOf({ name, url }: Replica): Promise<Turn[]> {
  const { turns } = (await (await fetch(`${url}/diary`)).json()) as Diary;
  return turns.map(({ key, fence, waitedMs }) => ({
    replica: name,
    seatId: key.replace('seat:', ''),
    fence: BigInt(fence),
    waitedMs,
  }));
}
