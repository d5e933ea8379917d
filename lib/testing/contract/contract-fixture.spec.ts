import { describe, expect, it } from '@jest/globals';
import { memory, MemoryServer } from '../../backends/memory/index.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { ManualClock } from '../manual-clock.js';
import { ContractFixture } from './contract-fixture.js';
import { retryListeners } from './overload-detector.js';

// The retries of this file are intended, and do not belong in the summary of the run.
retryListeners.clear();

describe('ContractFixture after a failed test', () => {
  it('waits for an in-flight claim before abandoning it', async () => {
    const clock = new ManualClock();
    const server = new MemoryServer({ clock });
    const steps: string[] = [];
    const create = (): LockBackend => {
      const inner = memory({ server });
      return Object.assign(Object.create(inner) as LockBackend, {
        claim: async (claim) => {
          await new Promise<void>((resolve) => {
            clock.setTimer(resolve, 100);
          });
          steps.push('claim');
          return inner.claim(claim);
        },
        abandon: (claim) => {
          steps.push('abandon');
          return inner.abandon(claim);
        },
        start: (context) => inner.start(context),
        stop: () => inner.stop(),
      } satisfies Partial<LockBackend>);
    };
    const traits = { modes: ['exclusive'], fence: 'strict', wakeUp: 'queue' } as const;

    const run = ContractFixture.run({ traits, create, clock, wait: (ms) => clock.advance(ms) }, async (t) => {
      void t.backend.claim(t.claim());
      throw new Error('it failed');
    });

    await expect(run).rejects.toThrow('it failed');
    expect(steps).toEqual(['claim', 'abandon']);
  });
});

describe('ContractFixture after a stall', () => {
  const traits = { modes: ['exclusive'], fence: 'strict', wakeUp: 'queue' } as const;

  it.each<[string, number, (t: ContractFixture) => Promise<unknown>]>([
    [
      'retries a case whose short lease expired',
      2,
      async (t) => {
        await t.granted(t.claim('exclusive', { ttlMs: 10 }));
        await t.wait(50);
        await t.busy(t.claim());
      },
    ],
    ['does not retry a case in which nothing could expire', 1, (t) => t.busy(t.claim())],
    [
      'does not retry a grant beside a long lease',
      1,
      async (t) => {
        await t.granted(t.claim());
        await t.backend.evict(t.key);
        await t.queued();
      },
    ],
  ])('%s', async (_, expected, fail) => {
    let tries = 0;
    await ContractFixture.run({ traits, create: () => memory() }, async (t) => {
      if (++tries > 1) return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
      await fail(t);
    }).catch(() => undefined);
    expect(tries).toBe(expected);
  });
});
