/** The lock that claims a tick. Most tests keep no records, which would also prevent a second run. */
import { once } from 'node:events';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Provider, Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { Cron } from '@nestjs/schedule';
import { currentLease, Locked, OncePerTick, type OncePerTickOptions } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { Gate } from '../../support/gate.js';
import { hang } from '../support/cluster-fixture.js';
import { jobsOf, runHistory } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';
import { providerWith } from '../support/provider-with.js';

type Job = Type<{ run(): Promise<unknown> }>;

const fixture = new JobFixture();
const EVERY_10_S = '*/10 * * * * *';
const RETRY = { onCrash: 'retry', ttl: '3s' } as const;

/** The ticks that have run, such as `03:00:00`. */
let ran: string[];

beforeEach(() => {
  ran = [];
});

/** Reads the key of the claim, because `JobService.current` needs records. */
function noteTick(): void {
  ran.push(String(currentLease()?.key.match(/T(\d\d:\d\d:\d\d)/)?.[1]));
}

function job(
  pattern: string,
  { work, ...options }: OncePerTickOptions & { work?: () => unknown } = {},
): Provider {
  return fixture.job('a', pattern, {
    ...options,
    work() {
      noteTick();
      return work?.();
    },
  });
}

/** Starts an instance for each job, and waits for the first tick. */
async function start<Jobs extends Provider[]>(...jobs: Jobs): Promise<{ [N in keyof Jobs]: LeaderApp }> {
  const replicas: LeaderApp[] = [];
  for (const job of jobs) replicas.push(await fixture.apps.start(job));
  await fixture.until('03:00:00');
  return replicas as { [N in keyof Jobs]: LeaderApp };
}

async function tickAt(time: string, ...replicas: LeaderApp[]): Promise<void> {
  await fixture.until(time);
  await fixture.apps.tick('a', ...replicas);
}

describe('without records, the claim of a tick', () => {
  beforeEach(() => {
    fixture.apps.records = false;
  });

  it('needs its full ttl, and tells the backend how old the tick is', async () => {
    const [replica] = await start(job('0 3 * * *'));
    const claim = jest.spyOn(replica.backend, 'claim');
    await tickAt('03:00:02', replica);
    expect(claim.mock.calls[0]).toMatchObject([{ firm: true, keyAgeMs: 2_000 }]);
  });

  it.each([
    ['skip', 'finished', 1],
    ['retry', 'finished', 1],
    ['skip', 'been cut short', 1],
    ['retry', 'been cut short', 2],
  ] as const)(
    "with onCrash: '%s' and a run that has %s at shutdown limits the runs to %d",
    async (onCrash, end, runs) => {
      const [first, second] = await start(
        job('0 3 * * *', { onCrash, ...(end !== 'finished' && { work: hang }) }),
        job('0 3 * * *', { onCrash }),
      );
      await tickAt('03:00:00', first);
      await fixture.apps.stop(first);
      await tickAt('03:00:01', second);
      expect(ran).toHaveLength(runs);
    },
  );

  it('is taken over after a crash by an instance that is still running an earlier tick', async () => {
    const gate = new Gate();
    const provider = job(EVERY_10_S, { ...RETRY, work: () => gate.opened });
    const [busy, crashing] = await start(provider, provider);
    await tickAt('03:00:00', busy);
    await tickAt('03:00:10', crashing, busy);
    fixture.apps.cut(crashing);
    await fixture.until('03:00:19');
    gate.open();
    expect(ran).toEqual(['03:00:00', '03:00:10', '03:00:10']);
  });

  it('is taken over when the rest of its lease has expired, by an instance whose timer was late', async () => {
    const [crashing, late] = await start(job('0 3 * * *', { ...RETRY, work: hang }), job('0 3 * * *', RETRY));
    await tickAt('03:00:00', crashing);
    fixture.apps.cut(crashing);
    await tickAt('03:00:02', late);
    await fixture.until('03:00:04');
    expect(ran).toEqual(['03:00:00', '03:00:00']);
  });

  it('is not taken over by its own instance, on which the tick has fired twice', async () => {
    const gates = [new Gate(), new Gate()] as const;
    const [replica] = await start(job(EVERY_10_S, { ...RETRY, work: () => gates[ran.length - 1]?.opened }));
    await tickAt('03:00:00', replica);
    await tickAt('03:00:10', replica);
    // The end of the earlier run must not make the instance forget the later one.
    gates[0].open();
    await tickAt('03:00:10', replica);
    replica.backend.plan = ({ method }) => (method === 'release' ? 'before' : undefined);
    gates[1].open();
    await fixture.until('03:00:19');
    expect(ran).toEqual(['03:00:00', '03:00:10']);
  });

  it.each([
    ['after an unknown outcome', 'other', [{ method: 'claim', call: 1, fault: 'after' }]],
    ['to an instance with the same identity', 'web', []],
  ] as const)('does not hold up the next tick when it is lost %s', async (_, identity, plan) => {
    const provider = job(EVERY_10_S);
    const [winner, loser] = [
      await fixture.apps.startAs(identity, provider),
      await fixture.apps.startAs('web', provider),
    ];
    loser.backend.plan = plan;
    await tickAt('03:00:00', winner, loser);
    await tickAt('03:00:10', loser);
    expect(ran).toEqual(['03:00:00', '03:00:10']);
  });

  it('waits for an earlier tick, also after a still earlier run has ended', async () => {
    const gate = new Gate();
    const [replica] = await start(job(EVERY_10_S, { work: () => ran.length === 1 && gate.opened }));
    const denyClaims = (from: number): void => {
      replica.backend.plan = ({ method }) =>
        method === 'claim' && ran.length >= from ? 'before' : undefined;
    };
    denyClaims(0);
    await tickAt('03:00:00', replica);
    await tickAt('03:00:10', replica);
    denyClaims(1);
    await fixture.until('03:00:19');
    gate.open();
    await fixture.until('03:00:20');
    fixture.apps.heal(replica);
    await tickAt('03:00:20', replica);
    await fixture.until('03:00:25');
    expect(ran).toEqual(['03:00:00', '03:00:10', '03:00:20']);
  });

  it('is left to other instances if it still waits for an earlier tick at shutdown', async () => {
    const [replica] = await start(job(EVERY_10_S));
    replica.backend.plan = () => 'before';
    await tickAt('03:00:00', replica);
    await tickAt('03:00:10', replica);
    await fixture.apps.stop(replica);
    expect(ran).toEqual([]);
  });

  it("is freed under onCrash: 'retry' if its run still waits for an earlier one at shutdown", async () => {
    const options = { ...RETRY, overlap: 'queue' } as const;
    const [first, second] = await start(
      job(EVERY_10_S, { ...options, work: hang }),
      job(EVERY_10_S, options),
    );
    await tickAt('03:00:00', first);
    await tickAt('03:00:10', first);
    await fixture.apps.stop(first);
    await tickAt('03:00:11', second);
    expect(ran).toEqual(['03:00:00', '03:00:10']);
  });

  it('aborts its signal after atMost, also for a job that was not discovered at startup', async () => {
    let signal: AbortSignal | undefined;
    const work = (): Promise<unknown> => once((signal = currentLease()!.signal), 'abort');
    const [{ app }] = await start(job('0 9 * * *'));
    const instance = await app
      .get(ModuleRef)
      .create(providerWith([Cron(EVERY_10_S), OncePerTick({ atMost: '2s' })], work) as Job);
    const run = instance.run();
    await fixture.apps.pass(3_000);
    expect(signal?.aborted).toBe(true);
    await run;
  });

  it('does not cover another job that its run calls', async () => {
    const Other = fixture.job('b', EVERY_10_S, { work: () => ran.push('b') }) as Job;
    const replica: LeaderApp = await fixture.apps.start(
      Other,
      job(EVERY_10_S, { work: () => replica.app.get(Other).run() }),
    );
    await fixture.until('03:00:00');
    await fixture.apps.tick('b', replica);
    await tickAt('03:00:00', replica);
    expect(ran).toEqual(['b', '03:00:00']);
  });

  it.each([
    [{}, 11],
    [{ atMost: '1m' }, 15],
  ] as const)(
    "is not attempted while too many runs wait under overlap: 'queue', with %j",
    async (options, runs) => {
      const [replica, gate] = [await fixture.apps.start(), new Gate()];
      await jobsOf(replica).register('a', { cron: '* * * * * *', overlap: 'queue', ...options }, () =>
        gate.opened.then(noteTick),
      );
      await fixture.until('03:00:05');
      gate.open();
      await fixture.apps.pass(500);
      expect(ran).toHaveLength(runs);
    },
  );

  it('waits through an outage behind at most 99 others', async () => {
    const replica = await fixture.apps.start();
    replica.backend.plan = () => 'before';
    await jobsOf(replica).register('a', { cron: '* * * * * *' }, noteTick);
    await fixture.until('03:01:35');
    fixture.apps.heal(replica);
    await fixture.until('03:01:45');
    expect(ran.filter((run) => run <= '03:01:35')).toHaveLength(100);
  });
});

it('a run that cannot acquire its lock against overlaps is recorded as failed', async () => {
  const [replica] = await start(job('0 3 * * *', { overlap: 'skip' }));
  replica.backend.plan = ({ method, key }) =>
    method === 'claim' && key?.endsWith('/overlap') ? 'before' : undefined;
  await tickAt('03:00:00', replica);
  await fixture.until('03:00:20');
  expect([ran, await runHistory(replica, 'a')]).toEqual([[], ['03:00:00 cron 1 failed']]);
});

it('a crashed run is not repeated from its record if another instance has just taken its claim over', async () => {
  const [crashing, detecting] = await start(
    job('0 3 * * *', { ...RETRY, work: hang }),
    job('0 3 * * *', RETRY),
  );
  await tickAt('03:00:00', crashing);
  fixture.apps.cut(crashing);
  const claim = detecting.backend.claim.bind(detecting.backend);
  const claims = jest.spyOn(detecting.backend, 'claim').mockImplementationOnce(async (request) => {
    await claim({ ...request, owner: 'rival' });
    return claim(request);
  });
  await fixture.until('03:01:30');
  expect(claims).toHaveBeenCalled();
  expect(ran).toEqual(['03:00:00']);
});

it('a run on a follower that checks isLeader() after shutdownTimeout is recorded as done', async () => {
  const gate = new Gate();
  const work = (): Promise<boolean> => gate.opened.then(() => follower.leaders.isLeader());
  const [leader, follower]: [LeaderApp, LeaderApp] = await start(
    job('0 3 * * *'),
    fixture.job('a', '0 3 * * *', { work, timer: { timeZone: 'UTC', waitForCompletion: true } }),
  );
  for (const { leaders } of [leader, follower]) await leaders.wrap(() => undefined)();
  await tickAt('03:00:00', follower);
  follower.clock.setTimer(() => gate.open(), 6_000);
  await fixture.apps.stop(follower);
  expect(await runHistory(leader, 'a')).toEqual(['03:00:00 cron 1 done']);
});

it('a triggered run whose claim is granted during shutdown still passes an inner @Locked', async () => {
  const [replica] = await start(
    providerWith([Cron('0 9 * * *'), OncePerTick({ job: 'a' }), Locked('k')], () => ran.push('ran')),
  );
  const claim = replica.backend.claim.bind(replica.backend);
  jest
    .spyOn(replica.backend, 'claim')
    .mockImplementationOnce((request) => claim(request).finally(() => sleep(replica.clock, 500)));
  await jobsOf(replica).trigger('a');
  await fixture.apps.pass(100);
  expect(ran).toEqual([]);
  await fixture.apps.stop(replica);
  expect(ran).toEqual(['ran']);
});
