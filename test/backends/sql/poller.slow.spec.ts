import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { Poller } from '../../../lib/backends/shared/polling/poller.js';
import type { WakeupSource } from '../../../lib/backends/shared/polling/wakeup-source.js';

describe('polls for waiters without notifications', () => {
  let sleep: WakeupSource;
  let clock: ManualClock;
  let poller: Poller;
  /** The owners in each poll. */
  let polls: string[][];
  /** The server's reply per owner; by default it is first. */
  let digits: Map<string, string>;
  let notified: string[];
  /** Woken, and not yet sleeping again. */
  let isAwake: boolean;
  /** Delays the replies. */
  let replyGate: Promise<void>;

  beforeEach(() => {
    clock = new ManualClock();
    polls = [];
    digits = new Map();
    notified = [];
    replyGate = Promise.resolve();
    const positions = async (claims: readonly Claim[]): Promise<string> => {
      const owners = claims.map(({ owner }) => owner);
      polls.push([...owners]);
      const answer = owners.map((owner) => digits.get(owner) ?? '0').join('');
      await replyGate;
      return answer;
    };
    isAwake = false;
    const resume = (): boolean => {
      const wasUp = isAwake;
      isAwake = false;
      return wasUp;
    };
    sleep = { listener: undefined, isConnected: true, subscribe: () => undefined, resume };
    poller = new Poller({ clock, positions, wakeups: sleep });
  });

  afterEach(() => {
    poller.close();
    expect(clock.pendingTimers).toBe(0);
  });

  const claim = (owner: string, key = 'k'): Claim => ({
    key,
    owner,
    mode: 'exclusive',
    take: 1,
    of: 1,
    ttlMs: 1_000,
    queue: true,
  });
  const wait = (owner: string, ahead = 0, key?: string): void => {
    if (ahead > 0) digits.set(owner, String(Math.min(9, ahead + 1)));
    poller.listen(claim(owner, key), { busy: { ahead }, notify: () => void notified.push(owner) });
  };
  const endSleep = (): void => {
    isAwake = true;
    sleep.listener?.wake();
  };
  /** Counts the polls in a period. */
  const countFor = async (ms: number): Promise<number> => {
    polls = [];
    for (let passedMs = 0; passedMs < ms; passedMs++) await clock.advance(1);
    return polls.length;
  };

  it('stop with the last waiter and leave no timer', async () => {
    wait('a');
    await clock.advance(10);
    expect(polls.length).toBeGreaterThan(0);
    expect(polls.every((owners) => owners.join() === 'a')).toBe(true);
    poller.forget(claim('a'));
    expect(await countFor(1_000)).toBe(0);
    expect(clock.pendingTimers).toBe(0);
  });

  it('cover all waiters, a thousand at a time', async () => {
    const owners = Array.from({ length: 2_500 }, (_, nth) => `owner-${nth}`);
    for (const owner of owners) wait(owner, 0, `key of ${owner}`);
    await clock.advance(20);
    expect(Math.max(...polls.map(({ length }) => length))).toBe(1_000);
    expect(new Set(polls.flat())).toEqual(new Set(owners));
  });

  it('notify a waiter once until it claims again', async () => {
    wait('a');
    digits.set('a', '1');
    await countFor(50);
    expect(notified).toEqual(['a']);
    poller.refused(claim('a'));
    await countFor(50);
    expect(notified).toEqual(['a', 'a']);
  });

  it('slow down behind a long holder and speed up when the queue moves', async () => {
    wait('a', 1);
    await countFor(5_000);
    expect(await countFor(1_000)).toBeLessThan(30);
    digits.set('a', '0');
    await countFor(100);
    expect(await countFor(50)).toBeGreaterThan(7);
  });

  it('are less frequent further back in the queue', async () => {
    wait('a', 8);
    await countFor(5_000);
    expect(await countFor(1_000)).toBeLessThan(16);
  });

  it('adapt to short hold times', async () => {
    wait('a', 8);
    for (let ahead = 7; ahead >= 4; ahead--) {
      await countFor(8);
      wait('a', ahead);
    }
    expect(await countFor(200)).toBeGreaterThan(6);
  });

  it('run at once after a local release', async () => {
    wait('a', 8);
    await countFor(5_000);
    digits.set('a', '1');
    poller.freed('k');
    await clock.advance(1);
    expect(notified).toEqual(['a']);
  });

  it('run again if the key was released during a poll', async () => {
    wait('a', 8);
    let answer: () => void = () => undefined;
    replyGate = new Promise((resolve) => {
      answer = resolve;
    });
    await countFor(200);
    expect(polls).toEqual([['a']]);
    poller.freed('k');
    digits.set('a', '1');
    answer();
    await clock.advance(0);
    await clock.advance(1);
    expect(notified).toEqual(['a']);
  });

  it('are skipped when a sole waiter is woken', async () => {
    wait('a', 1);
    endSleep();
    expect(notified).toEqual(['a']);
    expect(polls).toEqual([]);
    await clock.advance(0);
  });

  it('notify only once if a handoff follows a successful poll', async () => {
    wait('a');
    digits.set('a', '1');
    await countFor(100);
    sleep.listener?.wake({ key: claim('a').key, owner: 'a', fence: 1n });
    expect(notified).toEqual(['a']);
  });

  it('notify only once if a handoff arrives during a poll', async () => {
    wait('a');
    wait('b', 1);
    digits.set('a', '1');
    endSleep();
    sleep.listener?.wake({ key: claim('a').key, owner: 'a', fence: 1n });
    await clock.advance(0);
    expect(notified).toEqual(['a']);
  });

  it('resume sleeping only after the woken waiter has continued', async () => {
    wait('a');
    wait('far behind', 9);
    endSleep();
    await clock.advance(0);
    poller.forget(claim('a'));
    expect(isAwake).toBe(true);
    await new Promise(setImmediate);
    expect(isAwake).toBe(false);
  });

  it.each([
    ['was woken spuriously', 'a', () => poller.refused(claim('a'))],
    ['began to wait meanwhile', 'b', () => wait('b', 8, 'another')],
  ])('run at once for a waiter that %s while wake-ups were paused', async (_, owner, answer) => {
    wait('a', 8);
    await countFor(5_000);
    endSleep();
    answer();
    expect(isAwake).toBe(false);
    await countFor(1);
    expect(polls).toEqual([[owner]]);
  });

  it('run at once if a wake-up may concern several waiters', async () => {
    wait('a', 0, 'one');
    wait('b', 0, 'another');
    digits.set('b', '1');
    endSleep();
    expect(isAwake).toBe(false);
    await clock.advance(0);
    expect(polls).toEqual([['a', 'b']]);
    expect(notified).toEqual(['b']);
  });

  it('are less frequent while wake-ups work, until one is missed', async () => {
    wait('a');
    const before = await countFor(1_000);
    sleep.listener?.wake();
    poller.refused(claim('a'));
    const woken = await countFor(1_000);
    expect(woken).toBeLessThan(before / 2);
    expect(woken).toBeGreaterThan(5);
    digits.set('a', '1');
    await countFor(300);
    digits.set('a', '0');
    poller.refused(claim('a'));
    expect(await countFor(1_000)).toBeGreaterThan(woken * 1.5);
  });

  it('are rare for a standby, but only while wake-ups are available', async () => {
    poller.listen({ ...claim('a'), standby: true }, { busy: {}, notify: () => void notified.push('a') });
    await clock.advance(30_000);
    expect(polls).toHaveLength(3);
    Object.assign(sleep, { isConnected: false });
    await clock.advance(10_000);
    expect(await countFor(200)).toBeGreaterThanOrEqual(4);
  });

  it('skip waiters far behind another local one', async () => {
    wait('a');
    wait('b', 7);
    wait('c', 30);
    await countFor(50);
    expect(new Set(polls.flat())).toEqual(new Set(['a', 'b']));
    poller.forget(claim('a'));
    poller.forget(claim('b'));
    await countFor(200);
    expect(new Set(polls.flat())).toEqual(new Set(['c']));
  });
});
