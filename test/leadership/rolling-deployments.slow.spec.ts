/** Replaces the leader of a job that runs every second, again and again, on real servers and real time. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  JobService,
  LeaderOnly,
  LeaderService,
  LockModule,
  OnJobFailed,
  type JobRecord,
} from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';
import { providerWith } from '../jobs/support/provider-with.js';
import { WORLDS, type Running } from '../jobs/support/store-servers.js';
import { Gate } from '../support/gate.js';
import { RedisQuorum } from '../support/servers/redis-quorum.js';
import { until } from '../support/until.js';
import { IS_SAMPLED, variants } from '../support/variants.js';

const HANDOFFS = Number(process.env['INTERLOCK_HANDOFF_RUNS'] ?? (IS_SAMPLED ? 4 : 12));
const REDLOCK = {
  name: 'Redlock',
  start: async (): Promise<Running> => {
    const quorum = await RedisQuorum.start(3);
    return { connect: () => quorum.backend(), stop: () => quorum[Symbol.asyncDispose]() };
  },
};

const secondOf = (ms = Date.now()): number => Math.floor(ms / 1_000);
const leads = (app: TestingModule): boolean => app.get(LeaderService).isLeader();

describe.each(variants([...WORLDS, REDLOCK], 1))('on $name', (world) => {
  /** Without records, the ticks between two terms cannot be handed off. */
  const hasRecords = world !== REDLOCK;
  const live = new Set<TestingModule>();
  const ran: number[] = [];
  const superseded = new Set<number>();
  const alerts: JobRecord[] = [];
  let server: Running;
  let started = 0;
  let gate = new Gate();

  beforeAll(async () => {
    server = await world.start();
  });
  afterEach(async () => {
    gate.open();
    await Promise.all([...live].map((app) => app.close()));
  });
  afterAll(() => server.stop());

  async function deploy(): Promise<void> {
    const identity = `instance-${++started}`;
    const settings = { identity, callTimeout: '10s', shutdownTimeout: '5m' };
    const app: TestingModule = await Test.createTestingModule({
      imports: [
        LockModule.forRoot({ backend: server.connect(), prefix: 'interlock', ...settings }),
        ScheduleModule.forRoot(),
      ],
      providers: [
        providerWith([Cron('* * * * * *'), LeaderOnly()], () =>
          ran.push(secondOf(app.get(JobService).current?.tick.getTime())),
        ),
        providerWith([OnJobFailed()], (record: JobRecord) => alerts.push(record), 'Alerts'),
      ],
    }).compile();
    app.useLogger(false);
    live.add(await app.init());
  }

  /**
   * Shuts the leader down during a job, and returns the ticks from then until its successor leads. The job is either
   * in the same group and outlasts a tick, or in another and outlasts the handoff, which then coincides with a tick.
   */
  async function replaceLeader(isOwnJob: boolean): Promise<number[]> {
    await deploy();
    await until(() => [...live].some(leads), 'an instance leads');
    const old = [...live].find(leads)!;
    const group = isOwnJob ? 'default' : `other-${started}`;
    gate = new Gate();
    await old.get(LeaderService).waitForLeadership({ group });
    void old.get(LeaderService).wrap(() => gate.opened, group)();
    const leadMs = hasRecords ? Math.random() * 10 : 500;
    await sleep(1_000 - ((Date.now() + leadMs) % 1_000));
    const first = secondOf() + 1;
    const closing = old.close();
    if (isOwnJob) await sleep(1_100).then(() => gate.open());
    await until(() => [...live].some((app) => app !== old && leads(app)), 'another instance leads');
    const ticks = Array.from({ length: secondOf() + 1 - first }, (_, nth) => first + nth);
    gate.open();
    await closing;
    live.delete(old);
    return ticks;
  }

  /** Call it often, because the history keeps only the latest runs. */
  async function collectSuperseded(): Promise<void> {
    for (const { tick, reason } of await [...live][0]!.get(JobService).runs('Job.run'))
      if (reason === 'superseded') superseded.add(secondOf(tick.getTime()));
  }

  it(
    'a leader hands off without waiting for other groups, and each tick runs once or is superseded',
    async () => {
      await deploy();
      await deploy();
      await until(() => ran.length > 0, 'the job runs');
      const handedOff: number[] = [];
      for (let nth = 0; nth < HANDOFFS; nth++) {
        handedOff.push(...(await replaceLeader(hasRecords && nth % 2 === 0)));
        if (hasRecords) await collectSuperseded();
      }
      const last = secondOf();
      await until(() => ran.some((tick) => tick > last), 'the last leader runs the job');

      expect(ran).toEqual([...new Set(ran)]);
      if (!hasRecords) return;
      // `cron` itself leaves out a tick within a term if the machine stalls
      expect(handedOff.length).toBeGreaterThanOrEqual(HANDOFFS / 2);
      await collectSuperseded();
      expect(handedOff.filter((tick) => !ran.includes(tick) && !superseded.has(tick))).toEqual([]);
      expect(ran.filter((tick) => superseded.has(tick))).toEqual([]);
      expect(alerts.filter(({ tick }) => ran.includes(secondOf(tick.getTime())))).toEqual([]);
    },
    120_000 + HANDOFFS * 5_000,
  );
});
