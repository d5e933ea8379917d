import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { Inject, type Provider } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LeaderOnly, LeaderService, Locked, OncePerTick, Sharded } from 'nestjs-interlock';
import { sleep } from '../../../lib/common/time/timeouts.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';
import { jobsOf } from '../support/job-apps.js';
import { JobFixture } from '../support/job-fixture.js';

const SCHEDULE = { cron: '0 3 * * *', timeZone: 'UTC' };
const SKIP = { wait: 0, onBusy: 'skip' } as const;
const fixture = new JobFixture();

class Imports {
  @Locked('import:<id>', SKIP)
  async load(id: number): Promise<void> {
    void id;
  }

  @Locked('imports')
  @Locked('import:1', SKIP)
  async loadWithTwoLocks(): Promise<void> {}

  @Locked('imports')
  async runLocked(work: () => Promise<void>): Promise<void> {
    await work();
  }
}

/** Starts an instance on which `import:1` is busy, and releases take time, as they do on a server. */
async function start(...providers: Provider[]): Promise<LeaderApp> {
  const instance = await fixture.apps.start(Imports, ...providers);
  const { backend, clock, locks } = instance;
  await locks.acquire('import:1');
  const release = backend.release.bind(backend);
  backend.release = (...args) => sleep(clock, 5).then(() => release(...args));
  return instance;
}

/** Returns the outcomes of the tick at 03:00 and of a trigger after it. */
async function outcomesOf(instance: LeaderApp): Promise<unknown[]> {
  await fixture.until('03:00:10');
  await jobsOf(instance).trigger('a');
  await fixture.until('03:00:20');
  Reflect.deleteProperty(instance.backend, 'release');
  return (await jobsOf(instance).runs('a')).map(({ outcome }) => outcome).reverse();
}

describe.each(['allow', 'skip'] as const)('a run with overlap %s whose inner lock is busy', (overlap) => {
  type Handler = (imports: Imports, wait: () => Promise<void>) => Promise<unknown>;

  it.each<[string, string, Handler]>([
    ['skipped', 'only calls the method', (imports) => imports.load(1)],
    [
      'skipped',
      'only awaits it',
      async (imports) => {
        await imports.load(1);
      },
    ],
    ['skipped', 'gets only the first of its two locks', (imports) => imports.loadWithTwoLocks()],
    ['done', 'works before it', (imports, wait) => wait().then(() => imports.load(1))],
    ['done', 'works after it', (imports, wait) => imports.load(1).then(wait)],
    ['done', 'works very briefly after it', (imports) => imports.load(1).then(() => setImmediate())],
    ['done', 'calls it again', (imports) => imports.load(1).then(() => imports.load(2))],
    ['done', 'gets the lock', (imports) => imports.load(2)],
  ])('is %s if the handler %s', async (outcome, _what, handler) => {
    const instance = await start();
    const wait = (): Promise<void> => sleep(instance.clock, 1_000);
    await jobsOf(instance).register('a', { ...SCHEDULE, overlap }, () =>
      handler(instance.app.get(Imports), wait),
    );
    expect(await outcomesOf(instance)).toEqual([outcome, outcome]);
  });
});

it.each<[string, string, (imports: Imports, wrapped: () => Promise<void>) => Promise<void>]>([
  ['skipped', 'directly', (_imports, wrapped) => wrapped()],
  ['done', 'from a locked method', (imports, wrapped) => imports.runLocked(wrapped)],
])('a run on a follower is %s if it calls a leader-only function %s', async (outcome, _how, handler) => {
  const wrap = ({ app }: LeaderApp) => app.get(LeaderService).wrap(() => undefined);
  wrap(await fixture.apps.start());
  const follower = await start();
  const wrapped = wrap(follower);
  await jobsOf(follower).register('a', SCHEDULE, () => handler(follower.app.get(Imports), wrapped));
  expect(await outcomesOf(follower)).toEqual([outcome, outcome]);
});

it('a leader-only function that only calls a skipped method is skipped on the leader', async () => {
  const leader = await start();
  const handler = leader.app.get(LeaderService).wrap(() => leader.app.get(Imports).load(1));
  await jobsOf(leader).register('a', SCHEDULE, handler);
  expect(await outcomesOf(leader)).toEqual(['skipped', 'skipped']);
});

it.each([
  { title: '@OncePerTick', decorators: [OncePerTick()] },
  { title: '@OncePerTick in a bundle', decorators: [OncePerTick()], className: 'Jobs2' },
  { title: '@Locked', decorators: [Locked('job')] },
  { title: '@LeaderOnly', decorators: [LeaderOnly()] },
  { title: '@Sharded', decorators: [Sharded({ group: 'g', shards: 1 })] },
  { title: '@Locked below @OncePerTick', decorators: [Locked('job'), OncePerTick()] },
  { title: '@Locked below @LeaderOnly', decorators: [Locked('job'), LeaderOnly()] },
])('a job with $title that only calls a skipped method is skipped', async ({ decorators, className }) => {
  const Decorated: MethodDecorator = (...args) => {
    if (className) Object.defineProperty(args[0].constructor, 'name', { value: className });
    for (const decorator of decorators) (decorator as MethodDecorator)(...args);
  };
  class Jobs {
    constructor(@Inject(Imports) private readonly imports: Imports) {}

    @Cron(SCHEDULE.cron, { name: 'a', timeZone: 'UTC' })
    @Decorated
    async run(): Promise<void> {
      await this.imports.load(1);
    }
  }
  const instance = await start(Jobs);
  await fixture.until('03:00:00');
  await fixture.apps.tick('a', instance);
  expect(await outcomesOf(instance)).toEqual(['skipped', 'skipped']);
});
