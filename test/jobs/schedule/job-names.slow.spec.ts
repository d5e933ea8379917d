import { describe, expect, it } from '@jest/globals';
import type { Provider, Type } from '@nestjs/common';
import { Cron, Interval, SchedulerRegistry } from '@nestjs/schedule';
import { LeaderOnly, Locked, OncePerKey, OncePerTick, Sharded } from 'nestjs-interlock';
import { ClusterFixture } from '../support/cluster-fixture.js';
import { providerWith } from '../support/provider-with.js';

const fixture = new ClusterFixture();
const cron = (): MethodDecorator => Cron('*/10 * * * * *');
const job = (name: string, ...decorators: MethodDecorator[]): Provider =>
  providerWith(decorators, () => fixture.ran.push(name), name);
const CLASH = /both the job "Mails\.run", so they can take each other's ticks.*Rename a class/;

const GUARDS: [string, (id: string) => MethodDecorator][] = [
  ['@LeaderOnly', () => LeaderOnly()],
  ['@Locked', (id) => Locked(id)],
  ['@Sharded', () => Sharded({ group: 'mails', shards: 2 }) as MethodDecorator],
];

describe('two scheduled methods with one job name', () => {
  it.each(GUARDS)('fail the startup with %s', async (_, guard) => {
    const jobs = [job('Mails', cron(), guard('a')), job('Mails', cron(), guard('b'))];
    await expect(fixture.start(() => jobs)).rejects.toThrow(CLASH);
  });

  it('are not suspected in one class under two tokens, or in two subclasses', async () => {
    const Mails = job('Mails', cron(), LeaderOnly()) as Type<object>;
    class Daily extends Mails {}
    class Weekly extends Mails {}
    await fixture.start(() => [Mails, { provide: 'second', useClass: Mails }, Daily, Weekly]);
    await fixture.pass(11_000);
    expect(fixture.ran).toHaveLength(3);
  });

  it('are both named if one has taken the name with @OncePerTick', async () => {
    const named = job('Letters', cron(), OncePerTick({ job: 'Mails.run' }));
    await expect(fixture.start(() => [job('Mails', cron(), LeaderOnly()), named])).rejects.toThrow(
      /^Mails\.run and Letters\.run are both the job/,
    );
  });

  it('are logged only when the disabled one is started', async () => {
    const disabled = Cron('*/10 * * * * *', { name: 'off', disabled: true });
    const { app } = await fixture.start(() => [
      job('Mails', cron(), LeaderOnly()),
      job('Mails', disabled, LeaderOnly()),
    ]);
    expect(fixture.logged).toEqual([]);
    app.get(SchedulerRegistry).getCronJob('off').start();
    await fixture.pass(1_000);
    expect(fixture.logged).toEqual([expect.stringMatching(CLASH)]);
  });

  it.each<[string, () => MethodDecorator[], () => MethodDecorator[], number]>([
    [
      'neither keeps records',
      () => [Interval(4_000), LeaderOnly()],
      () => [Interval(4_000), LeaderOnly()],
      16,
    ],
    ['one has no guard', () => [cron(), LeaderOnly()], () => [cron()], 6],
    [
      'one has only @OncePerKey',
      () => [cron(), LeaderOnly()],
      () => [cron(), OncePerKey('k', { within: '1h' })],
      4,
    ],
    [
      'one follows the remedy',
      () => [cron(), LeaderOnly()],
      () => [cron(), LeaderOnly(), OncePerTick({ job: 'b' })],
      6,
    ],
  ])('run every tick without a message if %s', async (_, first, second, runs) => {
    await fixture.pass(1_000);
    await fixture.start(() => [job('Mails', ...first()), job('Mails', ...second())]);
    await fixture.pass(33_000);
    expect([fixture.ran.length, fixture.logged]).toEqual([runs, []]);
  });
});

describe('a class name that a bundler has generated', () => {
  it.each(GUARDS)('causes one warning for a scheduled method with %s', async (_, guard) => {
    await fixture.start(() => [job('Mails$1', cron(), guard('a'))]);
    expect(fixture.logged).toEqual([
      expect.stringMatching(/job Mails\$1\.run contains a class name.*bundler/),
    ]);
  });

  it('is not suspected in a handwritten name that ends in digits', async () => {
    await fixture.start(() => [job('SyncOffice365', cron(), LeaderOnly())]);
    expect(fixture.logged).toEqual([]);
  });

  it('causes none without a schedule, or if the job has a name of its own', async () => {
    const named = job('Mails$2', cron(), LeaderOnly(), OncePerTick({ job: 'mails' }));
    await fixture.start(() => [job('Mails$1', LeaderOnly()), named]);
    expect(fixture.logged).toEqual([]);
  });
});
