import { describe, expect, it } from '@jest/globals';
import { memory, MemoryServer } from '../../backends/memory/index.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { ManualClock } from '../manual-clock.js';
import { ContractFixture } from './contract-fixture.js';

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
