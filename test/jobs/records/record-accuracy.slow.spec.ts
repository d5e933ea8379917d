import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';
import { Gate } from '../../support/gate.js';
import { JobApps, runHistory } from '../support/job-apps.js';
import type { LeaderApp } from '../../support/apps/leader-app.js';

let apps: JobApps;
let ran: number;
let gate: Gate;

beforeEach(() => {
  apps = new JobApps('2026-06-01T02:59:00Z');
  ran = 0;
  gate = new Gate();
});
afterEach(async () => {
  gate.open();
  await apps[Symbol.asyncDispose]();
});

class Reports {
  @Cron('0 * * * *', { name: 'hourly' })
  @OncePerTick()
  async hourly(): Promise<void> {
    ran++;
    await gate.opened;
  }

  @Cron('30 * * * *', { name: 'failing' })
  @OncePerTick()
  async failing(): Promise<void> {
    throw new Error('no paper');
  }
}

const failures = (...replicas: readonly LeaderApp[]): unknown[] =>
  replicas.flatMap(({ events }) => events.filter(({ type }) => type === 'job-failed'));

describe('a running job', () => {
  it('is not marked as died after a lock server outage', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('hourly', one, two);
    for (const replica of [one, two]) apps.cut(replica, 'records');
    await apps.pass(40_000);
    apps.heal(two);
    await apps.pass(5_000);
    apps.heal(one);
    await apps.pass(60_000);
    expect(failures(one, two)).toEqual([]);
    expect(await runHistory(two, 'Reports.hourly')).toEqual(['03:00:00 cron 1 running']);
  });

  it('is not marked as died after all instances were suspended', async () => {
    const one = await apps.start(Reports);
    const two = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:00:00Z');
    await apps.fire('hourly', two, one);
    await apps.leapTo('2026-06-01T03:20:00Z');
    await apps.pass(60_000);
    expect(failures(one, two)).toEqual([]);
  });
});

describe('a tick', () => {
  it('is not missed before it is due on the clocks of its instances', async () => {
    const one = await apps.start(Reports);
    gate.open();
    apps.wall.nowMs -= 60_000;
    await apps.passUntil('2026-06-01T03:00:00Z');
    expect(failures(one)).toEqual([]);
    await apps.fire('hourly', one);
    expect(ran).toBe(1);
    expect(await runHistory(one, 'Reports.hourly')).toEqual(['03:00:00 cron 1 done']);
  });
});

describe('the log', () => {
  it('contains the error of a job once, from the scheduler', async () => {
    const warned = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    const one = await apps.start(Reports);
    await apps.passUntil('2026-06-01T03:30:00Z');
    warned.mockClear();
    await apps.fire('failing', one);
    await apps.pass(5_000);
    const lines = warned.mock.calls.map(([line]) => String(line));
    warned.mockRestore();
    expect(failures(one)).toContainEqual(expect.objectContaining({ error: 'no paper', cause: 'cron' }));
    expect(lines).toEqual([]);
  });
});
