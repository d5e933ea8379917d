import { describe, expect, it } from '@jest/globals';
import { contractCases, describeLockBackend, ManualClock } from 'nestjs-interlock/testing';
import { BackendError } from '../../lib/spi/backend-error.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { memory, MemoryServer } from '../../lib/backends/memory/index.js';
import { CollectingRunner } from './collecting-runner.js';
import { leaseMutants } from './mutants/lease-mutants.js';
import { queueMutants } from './mutants/queue-mutants.js';
import { lockDelayMutants } from './mutants/lock-delay-mutants.js';
import type { Mutant, Mutation } from './mutants/mutant.js';
import {
  applyEntry,
  batching,
  optionalMemberMutants,
  withMembers,
} from './mutants/optional-member-mutants.js';
import { ownershipMutants } from './mutants/ownership-mutants.js';
import { stayMutants } from './mutants/stay-mutants.js';

const mutants: readonly Mutant[] = [
  ...ownershipMutants,
  ...leaseMutants,
  ...queueMutants,
  ...lockDelayMutants,
  ...stayMutants,
  ...optionalMemberMutants,
];

/** The ids of the selected cases that fail. */
async function failures(
  mutate: (inner: LockBackend) => LockBackend,
  { modes, lockDelayMs = 0, claimedDelayMs = 0 }: Pick<Mutant, 'modes' | 'lockDelayMs' | 'claimedDelayMs'>,
  isAsked: (id: string) => boolean = () => true,
): Promise<string[]> {
  const clock = new ManualClock();
  const server = new MemoryServer({ clock });
  const runner = new CollectingRunner();
  describeLockBackend('mutant', {
    runner,
    traits: {
      modes: modes ?? ['exclusive', 'shared', 'permits'],
      fence: 'strict',
      wakeUp: 'queue',
      heartbeatWaiters: true,
      lockDelayMs: claimedDelayMs,
    },
    create: () => mutate(memory({ server, lockDelay: lockDelayMs })),
    clock,
    wait: (ms) => clock.advance(ms),
  });
  const results = await runner.run((name) => isAsked(idOf(name)));
  return results.filter(({ error }) => error !== undefined).map(({ name }) => idOf(name));
}

function idOf(name: string): string {
  return contractCases.find((one) => one.name === name)?.id ?? name;
}

describe('the contract suite', () => {
  it('passes an unmodified backend', async () => {
    expect(await failures((inner) => inner, {})).toEqual([]);
  });

  it.each<[string, Mutation]>([
    ['lacks the optional members', withMembers(() => ({}))],
    ['applies batches', batching(applyEntry)],
    ['skips every entry of a batch', batching(async () => 'skipped')],
    ['denies every batch', batching(() => Promise.reject(new BackendError('no', 'denied')))],
    [
      'inherits a tryBatch that the core never calls',
      (inner) => {
        const base = batching(async () => 'released')(inner);
        return Object.assign(Object.create(base) as LockBackend, { claim: inner.claim.bind(inner) });
      },
    ],
  ])('passes a backend that %s', async (_, wrap) => {
    const ids = contractCases.filter(({ theme }) => theme === 'optional members').map(({ id }) => id);
    expect(ids).toContain('batch');
    expect(await failures(wrap, {}, (id) => ids.includes(id))).toEqual([]);
  });

  it.each(mutants.map((mutant) => [mutant.bug, mutant] as const))('catches: %s', async (_, mutant) => {
    // The other cases take minutes. MUTANTS=1 runs them too, and prints which ones catch each mutant.
    const all = process.env['MUTANTS'] !== undefined;
    expect(mutant.caughtBy).not.toEqual([]);
    const failed = await failures(mutant.plant(), mutant, (id) => all || mutant.caughtBy.includes(id));
    expect(failed).toEqual(expect.arrayContaining([...mutant.caughtBy]));
    if (all) console.log(`${mutant.bug}: ${failed.length}: ${failed.join(' ')}`);
  });
});
