import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { ManualClock } from 'nestjs-interlock/testing';
import type { Claim } from '../../../lib/spi/lock-backend.js';
import { Poller } from '../../../lib/backends/shared/sql/poller.js';
import type { WakeupSource } from '../../../lib/backends/shared/sql/wakeup-source.js';
import type { SqlSession } from '../../../lib/backends/shared/sql/sql-session.js';

describe('the questions of those whom nobody tells of their turn', () => {
  /** Where others can end the sleep of this process. */
  let sleep: WakeupSource;
  let clock: ManualClock;
  let poller: Poller;
  /** Who was asked for, by each statement. */
  let asked: string[][];
  /** What the server says of an owner, if not that it is the first. */
  let digits: Map<string, string>;
  let hinted: string[];
  /** The sleep was ended, and has not gone on. */
  let isUp: boolean;
  /** No answer comes before this. */
  let onTheWay: Promise<void>;

  beforeEach(() => {
    clock = new ManualClock();
    asked = [];
    digits = new Map();
    hinted = [];
    onTheWay = Promise.resolve();
    const step = async (
      _verb: string,
      _what: string,
      [, owners = []]: readonly string[][],
    ): Promise<string[]> => {
      asked.push([...owners]);
      const answer = owners.map((owner) => digits.get(owner) ?? '0').join('');
      await onTheWay;
      return [answer];
    };
    isUp = false;
    const resume = (): boolean => {
      const wasUp = isUp;
      isUp = false;
      return wasUp;
    };
    sleep = { listener: undefined, isConnected: true, subscribe: () => undefined, resume };
    poller = new Poller({ clock, step, sleep } as unknown as SqlSession);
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
    poller.listen(claim(owner, key), { busy: { ahead }, hint: () => void hinted.push(owner) });
  };
  const endSleep = (): void => {
    isUp = true;
    sleep.listener?.wake();
  };
  /** How many statements there are in so long. */
  const countFor = async (ms: number): Promise<number> => {
    asked = [];
    for (let passedMs = 0; passedMs < ms; passedMs++) await clock.advance(1);
    return asked.length;
  };

  it('[15] end with the last of them, and leave no timer', async () => {
    wait('a');
    await clock.advance(10);
    expect(asked.length).toBeGreaterThan(0);
    expect(asked.every((owners) => owners.join() === 'a')).toBe(true);
    poller.forget(claim('a'));
    expect(await countFor(1_000)).toBe(0);
    expect(clock.pendingTimers).toBe(0);
  });

  it('[15] are made for a thousand at a time, and for all of them', async () => {
    const owners = Array.from({ length: 2_500 }, (_, nth) => `owner-${nth}`);
    for (const owner of owners) wait(owner, 0, `key of ${owner}`);
    await clock.advance(20);
    expect(Math.max(...asked.map(({ length }) => length))).toBe(1_000);
    expect(new Set(asked.flat())).toEqual(new Set(owners));
  });

  it('[15] tell whose turn it is, once, until it has asked', async () => {
    wait('a');
    digits.set('a', '1');
    await countFor(50);
    expect(hinted).toEqual(['a']);
    poller.refused(claim('a'));
    await countFor(50);
    expect(hinted).toEqual(['a', 'a']);
  });

  it('[15] become rare behind somebody who holds the key for long, and frequent again when the line moves', async () => {
    wait('a', 1);
    await countFor(5_000);
    expect(await countFor(1_000)).toBeLessThan(30);
    digits.set('a', '0');
    await countFor(100);
    expect(await countFor(50)).toBeGreaterThan(7);
  });

  it('[15] are the rarer, the more are ahead', async () => {
    wait('a', 8);
    await countFor(5_000);
    expect(await countFor(1_000)).toBeLessThan(16);
  });

  it('[15] follow the turns that others take, where those are short', async () => {
    wait('a', 8);
    for (let ahead = 7; ahead >= 4; ahead--) {
      await countFor(8);
      wait('a', ahead);
    }
    expect(await countFor(200)).toBeGreaterThan(6);
  });

  it('[15] come at once when this process gave the key back', async () => {
    wait('a', 8);
    await countFor(5_000);
    digits.set('a', '1');
    poller.freed('k');
    await clock.advance(1);
    expect(hinted).toEqual(['a']);
  });

  it('[15] come once more when the key was given back while an answer was on its way', async () => {
    wait('a', 8);
    let answer: () => void = () => undefined;
    onTheWay = new Promise((resolve) => {
      answer = resolve;
    });
    await countFor(200);
    expect(asked).toEqual([['a']]);
    poller.freed('k');
    digits.set('a', '1');
    answer();
    await clock.advance(0);
    await clock.advance(1);
    expect(hinted).toEqual(['a']);
  });

  it('[15] are not needed for one alone who is woken: it asks by itself', async () => {
    wait('a', 1);
    endSleep();
    expect(hinted).toEqual(['a']);
    expect(asked).toEqual([]);
    await clock.advance(0);
  });

  it('[15] tell nobody a second time, when his lock comes with the end of the sleep after they found his turn', async () => {
    wait('a');
    digits.set('a', '1');
    await countFor(100);
    sleep.listener?.wake({ key: claim('a').key, owner: 'a', fence: 1n });
    expect(hinted).toEqual(['a']);
  });

  it('[15] tell nobody a second time, when his lock came while they were under way', async () => {
    wait('a');
    wait('b', 1);
    digits.set('a', '1');
    endSleep();
    sleep.listener?.wake({ key: claim('a').key, owner: 'a', fence: 1n });
    await clock.advance(0);
    expect(hinted).toEqual(['a']);
  });

  it('[15] leave the sleep alone until the one who was woken has gone on with his key', async () => {
    wait('a');
    wait('far behind', 9);
    endSleep();
    await clock.advance(0);
    poller.forget(claim('a'));
    expect(isUp).toBe(true);
    await new Promise(setImmediate);
    expect(isUp).toBe(false);
  });

  it.each([
    ['was woken in vain', 'a', () => poller.refused(claim('a'))],
    ['began to wait meanwhile', 'b', () => wait('b', 8, 'another')],
  ])(
    '[15] come at once for one who %s, whom nobody could wake since his answer',
    async (_, owner, answer) => {
      wait('a', 8);
      await countFor(5_000);
      endSleep();
      answer();
      expect(isUp).toBe(false);
      await countFor(1);
      expect(asked).toEqual([[owner]]);
    },
  );

  it('[15] come at once when several are woken, of whom any may be next', async () => {
    wait('a', 0, 'one');
    wait('b', 0, 'another');
    digits.set('b', '1');
    endSleep();
    expect(isUp).toBe(false);
    await clock.advance(0);
    expect(asked).toEqual([['a', 'b']]);
    expect(hinted).toEqual(['b']);
  });

  it('[15] are rarer where waiters are woken, until a turn comes for which nobody woke them', async () => {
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

  it('[15] leave out those whose turn is far behind that of another one here', async () => {
    wait('a');
    wait('b', 7);
    wait('c', 30);
    await countFor(50);
    expect(new Set(asked.flat())).toEqual(new Set(['a', 'b']));
    poller.forget(claim('a'));
    poller.forget(claim('b'));
    await countFor(200);
    expect(new Set(asked.flat())).toEqual(new Set(['c']));
  });
});
