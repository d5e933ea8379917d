/** Runs the switching guide's two deployments for a scheduled job, with a real tick in every mix of versions. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Inject, Optional } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { JobService, LeaderOnly, OncePerTick, OnJobFailed, type JobRecord } from 'nestjs-interlock';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { Deployment, lockModule, type Application } from './deployment.js';
import { election, setNx, Under, type OldLock } from './old-locks.js';

const PERIOD_MS = 4_000;
const PATTERN = '*/4 * * * * *';
const WORK_MS = 500;

type Phase = 'old' | 'both' | 'new';
/** The decorators of the old and the new method, from the top. */
interface Code extends Omit<Application<unknown>, 'service'> {
  readonly oldMethod: MethodDecorator[];
  readonly newMethod: MethodDecorator[] | 'registered';
}
/** `id` keeps the keys of one switch apart from the others. */
type CodeOf = (phase: Phase, id: string) => Code;
interface Outcome {
  readonly runsPerTick: number[];
  readonly alerts: JobRecord[];
}

let redis: RedisServer;
let postgres: PostgresServer;

/** Without `threshold`, the scheduler drops a tick whose timer is 250 ms late. */
const cron = (): MethodDecorator => Cron(PATTERN, { threshold: PERIOD_MS });
const tickAt = (ms: number): number => Math.floor(ms / PERIOD_MS);
const passTick = (): Promise<void> => sleep(PERIOD_MS - (Date.now() % PERIOD_MS) + 2 * WORK_MS);
/** Adds network latency to the acquisition and the release. */
const delayed = (lock: OldLock, ms: number): OldLock => ({
  ...lock,
  run: (work) => sleep(ms).then(() => lock.run(() => work().then(() => sleep(ms)))),
});
const stack =
  (decorators: MethodDecorator[]): MethodDecorator =>
  (target, property, descriptor) =>
    Reflect.decorate(decorators, target, property, descriptor);

/** Deploys the three phases in turn. */
async function deploy(codeOf: CodeOf): Promise<Outcome> {
  const id = randomUUID();
  const ticks: number[] = [];
  const alerts: JobRecord[] = [];
  let switchAtMs = Infinity;
  const sendReport = async (ms: number): Promise<void> => {
    ticks.push(tickAt(ms));
    await sleep(WORK_MS);
  };
  const version = (phase: Phase) => (): Application<unknown> => {
    const { oldMethod, newMethod, imports, oldLock } = codeOf(phase, id);
    class Reports {
      constructor(@Optional() @Inject(JobService) private readonly jobs: JobService) {}

      @stack(phase === 'new' ? [] : oldMethod)
      async send(): Promise<void> {
        if (phase === 'old' || Date.now() < switchAtMs) await sendReport(Date.now());
      }

      @stack(phase === 'old' || newMethod === 'registered' ? [] : newMethod)
      async sendHourly(): Promise<void> {
        const tickMs = this.jobs.current!.tick.getTime();
        if (phase === 'new' || tickMs >= switchAtMs) await sendReport(tickMs);
      }

      @stack(phase === 'old' ? [] : [OnJobFailed()])
      async alert(record: JobRecord): Promise<void> {
        alerts.push(record);
      }

      async onModuleInit(): Promise<void> {
        if (phase !== 'old' && newMethod === 'registered')
          await this.jobs.register('report', { cron: PATTERN }, () => this.sendHourly());
      }
    }
    return { imports: [...imports, ScheduleModule.forRoot()], service: Reports, oldLock };
  };

  const deployment = new Deployment(passTick);
  try {
    await deployment.rollOut(version('old'));
    const first = tickAt(Date.now());
    await deployment.rollOut(version('both'));
    // Chosen only now, so that a slow deployment cannot outlast it.
    switchAtMs = (tickAt(Date.now()) + 0.5) * PERIOD_MS;
    await passTick();
    await deployment.rollOut(version('new'));
    const last = tickAt(Date.now());
    await passTick();

    const runsPerTick = Array.from(
      { length: last - first + 1 },
      (_, index) => ticks.filter((tick) => tick === first + index).length,
    );
    return { runsPerTick, alerts };
  } finally {
    await deployment.stop();
  }
}

const OLD_LOCKS = { 'SET NX': setNx, 'an election': election };
const DECORATORS = {
  '@LeaderOnly': (options = {}) => LeaderOnly('default', options),
  '@OncePerTick': (options = {}) => OncePerTick(options),
};

const SWITCHES = new Map<string, CodeOf>();

for (const [to, decorator] of Object.entries(DECORATORS)) {
  for (const [from, open] of Object.entries(OLD_LOCKS)) {
    // Each instance reaches the old lock sooner than the one before, so the leader, which is the oldest, loses that race.
    let latencyMs = 180;
    SWITCHES.set(`from ${from} to ${to}`, (phase, id) => {
      const oldLock = delayed(open(redis.url, id), (latencyMs -= 30));
      return {
        imports: phase === 'old' ? [] : [lockModule(redis.url, id)],
        oldLock,
        oldMethod: [cron(), Under(oldLock)],
        newMethod: [cron(), decorator()],
      };
    });
  }

  SWITCHES.set(`to another prefix under ${to}`, (phase, id) => ({
    imports: [
      lockModule(redis.url, phase === 'old' ? id : `new-${id}`),
      ...(phase === 'both' ? [lockModule(redis.url, id, 'before')] : []),
    ],
    oldMethod: [cron(), decorator(phase === 'both' ? { locks: 'before' } : {})],
    newMethod: [cron(), decorator()],
  }));
}

SWITCHES.set('from a polled table to a registered job', (phase, id) => {
  const claim = 'UPDATE task SET tick = $1 WHERE tick < $1 RETURNING tick';
  const table: OldLock = {
    run: async (work) => (await postgres.query(claim, [tickAt(Date.now())])).length > 0 && work(),
    close: async () => undefined,
  };
  return {
    imports: phase === 'old' ? [] : [lockModule(redis.url, id)],
    oldMethod: [Interval(500), Under(table)],
    newMethod: 'registered',
  };
});

const outcomes = new Map<string, Promise<Outcome>>();

// The switches mostly wait for ticks, so they run together. `test.concurrent` would fail the library's lazy imports.
beforeAll(async () => {
  redis = await RedisServer.start();
  postgres = await PostgresServer.start();
  await postgres.query('CREATE TABLE task AS SELECT 0::bigint AS tick');
  for (const [name, codeOf] of SWITCHES) outcomes.set(name, deploy(codeOf));
  await Promise.allSettled(outcomes.values());
});
afterAll(() => Promise.all([redis.stop(), postgres.stop()]));

test.each([...SWITCHES.keys()])('a switch %s runs every tick once', async (name) => {
  const { runsPerTick, alerts } = await outcomes.get(name)!;

  expect(runsPerTick.join('')).toMatch(/^1{10,}$/);
  expect(alerts).toEqual([]);
});
