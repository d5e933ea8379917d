import { describe, expect, it } from '@jest/globals';
import { memory, MemoryServer } from '../../backends/memory/index.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { ManualClock } from '../manual-clock.js';
import { Trial } from './trial.js';

describe('a trial that fails', () => {
  it('abandons a claim that was still on its way when it has arrived, and not before', async () => {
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

    const run = Trial.run({ traits, create, clock, wait: (ms) => clock.advance(ms) }, async (t) => {
      void t.backend.claim(t.claim());
      throw new Error('it failed');
    });

    await expect(run).rejects.toThrow('it failed');
    expect(steps).toEqual(['claim', 'abandon']);
  });
});
