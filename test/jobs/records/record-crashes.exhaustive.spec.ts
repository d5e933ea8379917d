import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { JobRecord, LockBackend } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { JobRecords } from '../../../lib/jobs/records/job-records.js';
import { LockService } from '../../../lib/locks/lock.service.js';
import { runtimeOf } from '../../../lib/locks/runtime-of.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { DOCUMENT_SERVERS, type JobServer, type RunningServer } from '../support/document-servers.js';
import { RECORD_CHILD, RecordReplica } from '../support/record-replica.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/until.js';

/** The repetitions of each fault, as in `INTERLOCK_RUNS=25`. */
const RUNS = Number(process.env['INTERLOCK_RUNS'] ?? 1);
/** Concurrent repetitions, each with its own replicas and records. */
const CONCURRENCY = 5;
const EVERY_MS = 5_000;
/** From a crash to the retry: two leases and the backoff. */
const SETTLED_LIMIT_MS = 60_000;

const WORLDS: readonly JobServer[] = [
  { name: 'Redis', Server: RedisServer, backend: (url: string): LockBackend => redis(url) },
  {
    name: 'PostgreSQL',
    Server: PostgresServer,
    backend: (url: string): LockBackend => postgres(url, { schema: 'public' }),
  },
  ...DOCUMENT_SERVERS,
];

/** Two replicas and a reader of their records. */
interface Deployment {
  readonly records: JobRecords;
  readonly all: readonly RecordReplica[];
  /** Starts two more instances. */
  start(): Promise<void>;
}

describe.each(WORLDS)('job records on $name are accurate', ({ Server, backend }) => {
  let library: CompiledLibrary;
  let server: RunningServer;
  /** Sequential, because concurrent starts can stall a small machine for longer than the call timeout. */
  let starting: Promise<unknown> = Promise.resolve();
  const locks: LockService[] = [];
  const deployments: Deployment[] = [];

  beforeAll(async () => {
    library = await CompiledLibrary.make(RECORD_CHILD);
    server = await Server.start();
  });
  afterEach(async () => {
    await Promise.all(deployments.splice(0).flatMap(({ all }) => all.map((replica) => replica.kill())));
    await Promise.all(locks.splice(0).map((service) => service.stop()));
  });
  afterAll(async () => {
    await server.stop();
    await library[Symbol.asyncDispose]();
  });

  async function open(): Promise<Deployment> {
    const prefix = randomUUID();
    const service = new LockService(backend(server.url), { prefix, callTimeout: '5s' });
    locks.push(service);
    const all: RecordReplica[] = [];
    const startTwo = async (): Promise<void> => {
      const two = [0, 1].map(() => RecordReplica.spawn(library, server.url, prefix));
      all.push(...two);
      await Promise.all(two.map((replica) => replica.isReady()));
    };
    const start = (): Promise<void> => {
      const started = starting.then(startTwo);
      starting = started.catch(() => undefined);
      return started;
    };
    const deployment = { records: new JobRecords(runtimeOf(service).context.server), all, start };
    deployments.push(deployment);
    await start();
    await until(async () => (await deployment.records.list()).length === 3, 'the jobs are recorded');
    return deployment;
  }

  const numbers = Array.from({ length: RUNS }, (_, nth) => nth + 1);
  const batches = numbers.filter((nth) => nth % CONCURRENCY === 1);
  /** One batch of repetitions, from the given index. */
  const openFrom = (first: number): Promise<readonly Deployment[]> =>
    Promise.all(numbers.slice(first - 1, first - 1 + CONCURRENCY).map(() => open()));

  it.each(batches)('when an instance is killed during a run (from repetition %i)', async (first) => {
    const repetition = async ({ records, all }: Deployment): Promise<void> => {
      const dying = await hang(records, all);
      await dying.kill();
      await until(() => isDone(records), 'the second attempt', SETTLED_LIMIT_MS, 200);
      expect(outcomes(await records.runs('Jobs.long'))).toEqual(['2 done', '1 died']);
      expect(all.flatMap((one) => one.began('Jobs.long'))).toHaveLength(2);
    };
    await Promise.all((await openFrom(first)).map(repetition));
  });

  it.each(batches)(
    'when an instance stalls during a run and reports late (from repetition %i)',
    async (first) => {
      const repetition = async ({ records, all }: Deployment): Promise<void> => {
        const frozen = await hang(records, all);
        frozen.freeze();
        await until(() => isDone(records), 'the second attempt', SETTLED_LIMIT_MS, 200);
        frozen.thaw();
        const hasEnded = (): boolean =>
          frozen.lines.some(({ what, job }) => what === 'ended' && job === 'Jobs.long');
        await until(hasEnded, 'its end');
        await sleep(1_000);
        expect(outcomes(await records.runs('Jobs.long'))).toEqual(['2 done', '1 died']);
        expect(all.flatMap((one) => one.began('Jobs.long'))).toHaveLength(2);
      };
      await Promise.all((await openFrom(first)).map(repetition));
    },
  );

  it.each(batches)('when no instance is live for three ticks (from repetition %i)', async (first) => {
    const repetition = async (deployment: Deployment): Promise<void> => {
      const { records, all, start } = deployment;
      await until(() => all.some((one) => one.began('Jobs.each').length > 0), 'a first tick');
      await Promise.all(all.map((one) => one.stop()));
      await sleep(3 * EVERY_MS);
      await start();
      await eachTickOnce(deployment, Date.now());
      const runs = await records.runs('Jobs.each', { limit: 100 });
      expect(runs.filter(({ cause }) => cause === 'misfire').length).toBeGreaterThanOrEqual(3);
      expect(runs.filter(({ outcome }) => outcome !== 'done' && outcome !== 'running')).toEqual([]);
      const last = async (): Promise<readonly JobRecord[]> =>
        (await records.runs('Jobs.last', { limit: 100 })).filter(({ cause }) => cause === 'misfire');
      await until(
        async () => (await last()).length > 0,
        'one run for what was missed',
        SETTLED_LIMIT_MS,
        200,
      );
      expect(await last()).toHaveLength(1);
    };
    await Promise.all((await openFrom(first)).map(repetition));
  });

  it.each(batches)('when the server is unreachable for several ticks (from repetition %i)', async (first) => {
    const all = await openFrom(first);
    const hasBegun = ({ all }: Deployment): boolean => all.some((one) => one.began('Jobs.each').length > 0);
    await until(() => all.every(hasBegun), 'a first tick');
    const frozenMs = Date.now();
    await server.freeze();
    await sleep(5 * EVERY_MS);
    await server.thaw();
    const resumedMs = Date.now();
    const repetition = async (deployment: Deployment): Promise<void> => {
      const { records } = deployment;
      // earlier runs may have left the history by now
      const ticks = (await eachTickOnce(deployment, resumedMs)).filter((tick) => Date.parse(tick) > frozenMs);
      expect(ticks.length).toBeGreaterThanOrEqual(4);
      let known: readonly JobRecord[] = [];
      const areKnown = async (): Promise<boolean> => {
        known = await records.runs('Jobs.each', { limit: 100 });
        const recorded = known.map(({ tick }) => tick.toISOString());
        return ticks.every((tick) => recorded.includes(tick));
      };
      await until(areKnown, 'all of them in the record', SETTLED_LIMIT_MS, 200).catch((error: unknown) => {
        throw new Error(JSON.stringify({ ticks, known }), { cause: error });
      });
      const begun = known.map(({ startedAt }) => startedAt.getTime());
      expect(begun).toEqual([...begun].sort((a, b) => b - a));
    };
    await Promise.all(all.map(repetition));
  });
});

function outcomes(runs: readonly JobRecord[]): string[] {
  return runs.map(({ attempt, outcome }) => `${attempt} ${outcome}`);
}

async function isDone(records: JobRecords): Promise<boolean> {
  return (await records.runs('Jobs.long'))[0]?.outcome === 'done';
}

/** Starts a run that never ends, and finds its instance. */
async function hang(records: JobRecords, all: readonly RecordReplica[]): Promise<RecordReplica> {
  await records.trigger('Jobs.long');
  const busy = (): RecordReplica | undefined => all.find((one) => one.began('Jobs.long').length > 0);
  await until(() => busy() !== undefined, 'a run');
  expect(outcomes(await records.runs('Jobs.long'))).toEqual(['1 running']);
  return busy() as RecordReplica;
}

/** Waits until every tick up to that time has run, and checks that none ran twice. */
async function eachTickOnce({ records, all }: Deployment, toMs: number): Promise<readonly string[]> {
  const each = (): readonly string[] => all.flatMap((one) => one.began('Jobs.each')).sort();
  try {
    await until(() => isComplete(each(), toMs), 'a run for each tick', SETTLED_LIMIT_MS, 200);
  } catch (error) {
    const runs = await records.runs('Jobs.each', { limit: 100 });
    const known = runs.map(({ id, cause, outcome, error: why }) => ({ id, cause, outcome, why }));
    throw new Error(`${JSON.stringify({ ran: each(), known }, null, 2)}`, { cause: error });
  }
  const ticks = each();
  expect(new Set(ticks).size).toBe(ticks.length);
  return ticks;
}

/** Whether there is no gap from the first tick to that time. */
function isComplete(ticks: readonly string[], toMs: number): boolean {
  const times = [...new Set(ticks)].map((tick) => Date.parse(tick)).filter((ms) => ms <= toMs);
  const [first = Infinity] = times;
  return times.length > (toMs - first) / EVERY_MS;
}
