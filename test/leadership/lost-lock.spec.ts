/** Calls of a leader-only method after the server has lost the leader lock, as when a test flushes it. */
import { afterEach, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { leaderKey } from '../../lib/leadership/leadership-settings.js';
import { ElectionFixture, type Member } from '../support/apps/election-fixture.js';

afterEach(() => void jest.restoreAllMocks());

async function startLeader() {
  const warn = jest.spyOn(Logger.prototype, 'warn');
  const fixture = new ElectionFixture();
  const leader = await fixture.member();
  await fixture.until(() => leader.leaders.isLeader(), 1_000);
  const loseLock = async (): Promise<void> => {
    await leader.locks.forceRelease(leaderKey('default'));
    await fixture.until(() => !leader.leaders.isLeader(), 10_000);
  };
  const skips = (): string[] =>
    warn.mock.calls.map(([line]) => String(line)).filter((line) => line.includes('was skipped'));
  return { fixture, leader, loseLock, skips };
}

const call = ({ leaders }: Member): Promise<unknown> =>
  leaders.wrap(function removeExpired() {
    return 'ran';
  })();

it('names a skipped method once per loss, with advice that lets the call run', async () => {
  const { fixture, leader, loseLock, skips } = await startLeader();
  for (const losses of [1, 2]) {
    await loseLock();
    expect([await call(leader), await call(leader)]).toEqual([undefined, undefined]);
    expect(skips()).toHaveLength(losses);
    const advised = leader.leaders.waitForLeadership({ group: 'default' }).then(() => call(leader));
    await fixture.until(() => leader.leaders.isLeader(), 10_000);
    expect(await advised).toBe('ran');
  }
  expect(skips()[0]).toMatch(/removeExpired.* has lost the leader lock of "default".*waitForLeadership/);
});

it('does not warn after a resignation', async () => {
  const { leader, skips } = await startLeader();
  await leader.leaders.resign();
  expect([await call(leader), skips()]).toEqual([undefined, []]);
});

it('does not warn once the instance follows a successor', async () => {
  const { fixture, leader, loseLock, skips } = await startLeader();
  const successor = await fixture.member();
  successor.leaders.isLeader();
  await fixture.clock.settle();
  await loseLock();
  await fixture.clock.advance(10_000);
  expect([await call(successor), await call(leader), skips()]).toEqual(['ran', undefined, []]);
});
