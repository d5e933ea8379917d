/** Registers the conformance suite for lock backends with a test runner. */
import assert from 'node:assert/strict';
import { LookaheadRunner } from './lookahead-runner.js';
import { abandonment } from './cases/abandonment.js';
import { basics } from './cases/basics.js';
import { fences } from './cases/fences.js';
import { lease } from './cases/lease.js';
import { lingering } from './cases/lingering.js';
import { lockDelay } from './cases/lock-delay.js';
import { optionalMembers } from './cases/optional-members.js';
import { order } from './cases/order.js';
import { ownership } from './cases/ownership.js';
import { permits } from './cases/permits.js';
import { sharing } from './cases/sharing.js';
import { stay } from './cases/stay.js';
import { traits } from './cases/traits.js';
import { waiting } from './cases/waiting.js';
import type { ContractCase, RunnableCase } from './contract-case.js';
import type { ContractOptions } from './contract-options.js';
import { globalRunner } from './runner.js';
import { ContractFixture, CASE_TIMEOUT_MS } from './contract-fixture.js';

const runnable: readonly RunnableCase[] = [
  ...traits,
  ...basics,
  ...waiting,
  ...abandonment,
  ...lease,
  ...ownership,
  ...lingering,
  ...lockDelay,
  ...order,
  ...stay,
  ...sharing,
  ...permits,
  ...fences,
  ...optionalMembers,
];

/** All cases of the contract, so that a test can check that each was run or ruled out. */
export const contractCases: readonly ContractCase[] = runnable;

/** The cases that were run or ruled out. Complete once the tests have finished. */
export interface ContractRun {
  /** The ids of the cases that ran, whether they passed or failed. */
  readonly ran: ReadonlySet<string>;
  /** The ids of the cases that the traits rule out. */
  readonly ruledOut: ReadonlySet<string>;
}

/**
 * Registers the conformance tests of {@link LockBackend} that apply to the backend's traits. A final test fails
 * if a case was neither run nor ruled out by the traits, so no case is skipped silently.
 *
 * Each test has a five-minute timeout. The whole suite takes about half a minute against a real server.
 *
 * A test that fails during a stall is retried only if a timeout or an expiry can explain the failure. A grant that
 * conflicts with an unexpired lease always fails the test, and so does a lease that is gone before its TTL.
 *
 * @param name the backend's name in the test titles
 * @throws TypeError if no runner is passed and there is no global one
 *
 * @example
 * const clock = new ManualClock();
 * const server = new MemoryServer({ clock });
 * describeLockBackend('memory', {
 *   runner: { describe, it },
 *   traits: { modes: ['exclusive', 'shared', 'permits'], fence: 'strict', wakeUp: 'queue', heartbeatWaiters: true },
 *   create: () => memory({ server }),
 *   clock,
 *   wait: (ms) => clock.advance(ms),
 * });
 */
export function describeLockBackend(name: string, options: ContractOptions): ContractRun {
  return describeCases(name, options, () => true);
}

/** Registers a part of the contract. Only this package's own tests use it, to run the longest cases separately. */
export function describeCases(
  name: string,
  options: ContractOptions,
  isSelected: (one: ContractCase) => boolean,
): ContractRun {
  const selected = runnable.filter(isSelected);
  const { describe, it } = options.runner ?? globalRunner();
  const ran = new Set<string>();
  const ruledOut = new Set<string>();
  const applicable = selected.filter((one) => one.appliesTo(options.traits));
  const ahead = new LookaheadRunner(
    applicable.map((one) => () => ContractFixture.run(options, one.run)),
    options.concurrency ?? 1,
  );
  for (const { id } of selected) if (!applicable.some((one) => one.id === id)) ruledOut.add(id);
  describe(`the contract of a lock backend: ${name}`, () => {
    for (const theme of new Set(applicable.map((one) => one.theme))) {
      describe(theme, () => {
        for (const one of applicable.filter((candidate) => candidate.theme === theme)) {
          const run = (): Promise<void> => {
            ran.add(one.id);
            return ahead.result(applicable.indexOf(one));
          };
          it(one.name, run, CASE_TIMEOUT_MS);
        }
      });
    }
    // A separate block, because Mocha runs a block's tests before its nested blocks.
    describe('completeness', () => {
      it('ran every case that the traits do not rule out', () => checkComplete(selected, ran, ruledOut));
      it('leaves nothing on the server', () => checkEmpty(options));
    });
  });
  return { ran, ruledOut };
}

async function checkComplete(
  selected: readonly ContractCase[],
  ran: ReadonlySet<string>,
  ruledOut: ReadonlySet<string>,
): Promise<void> {
  const missing = selected.map(({ id }) => id).filter((id) => !ran.has(id) && !ruledOut.has(id));
  assert.deepEqual(missing, [], 'these cases were not run, and the traits do not rule them out');
}

async function checkEmpty({ leftovers }: ContractOptions): Promise<void> {
  assert.deepEqual((await leftovers?.()) ?? [], []);
}
