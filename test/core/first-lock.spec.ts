import { describe, expect, it } from '@jest/globals';
import { LockTimeoutError } from '../../lib/common/errors/errors.js';
import { enableManualTransactions } from '../../lib/core/boundaries/manual-transaction.js';
import { beginTransaction } from '../../lib/core/boundaries/transaction-tracking.js';
import type { LockBackend } from '../../lib/spi/lock-backend.js';
import { changed, setUp } from '../support/apps/rig.js';

/** A single attempt does not queue behind the other callers of its process. */
const OVERTAKING = { holdUntil: 'request', wait: 0 } as const;

enableManualTransactions();

/** A rig whose first claim takes 100 ms to reach the server. */
function setUpSlowClaim() {
  let claims = 0;
  const between = (backend: LockBackend): LockBackend =>
    changed(backend, {
      claim: async (...args: Parameters<LockBackend['claim']>) => {
        if (claims++ === 0) await rig.sleep(100);
        return backend.claim(...args);
      },
    });
  const rig = setUp({ between });
  const after = <T>(ms: number, work: () => Promise<T>): Promise<T> => rig.sleep(ms).then(work);
  /** Runs a request with a first call for `k` and a parallel branch. Returns when that call entered or failed. */
  async function race(
    branch: () => Promise<unknown>,
    keys = ['k'],
  ): Promise<{ afterMs: number; error: unknown }> {
    const startMs = rig.clock.now();
    const request = rig.locks.scope(async () => {
      const first = rig.watch(rig.locks.using(keys, { wait: 500 }, () => undefined));
      await after(50, branch);
      await rig.sleep(1_000);
      return { afterMs: first.atMs - startMs, error: first.error };
    });
    return rig.within(3_000, request, 50);
  }
  return { rig, after, race };
}

describe('the first lock of a request', () => {
  it('is shared, in turn, with a later call that makes the request retain the key', async () => {
    const { rig, race } = setUpSlowClaim();
    expect(await race(() => rig.locks.using('k', OVERTAKING, () => rig.sleep(200)))).toEqual({
      afterMs: 250,
    });
  });

  it('is shared in the same way if it has several keys', async () => {
    const { rig, race } = setUpSlowClaim();
    const branch = (): Promise<unknown> => rig.locks.using('k', OVERTAKING, () => rig.sleep(200));
    expect(await race(branch, ['a', 'k'])).toEqual({ afterMs: 250 });
  });

  it('keeps its deadline when it is recalled from the server', async () => {
    const { rig, race } = setUpSlowClaim();
    const result = await race(() => rig.locks.using('k', OVERTAKING, () => rig.sleep(900)));
    expect(result).toEqual({ afterMs: 500, error: expect.any(LockTimeoutError) });
  });

  it('waits for the commit of a transaction that a parallel branch began later', async () => {
    const { rig, after, race } = setUpSlowClaim();
    const result = await race(async () => {
      const transaction = await after(10, async () => beginTransaction({ connection: {} }));
      await rig.locks.using('k', OVERTAKING, () => transaction.noteStatement());
      await rig.sleep(200);
      await transaction.end('committed');
    });
    expect(result).toEqual({ afterMs: 260 });
  });

  it.each([
    ['another key', 'other'],
    ['the key of another service', 'k'],
  ])('stays at the server when the request retains %s', async (_, key) => {
    const { rig, race } = setUpSlowClaim();
    const { locks } = key === 'k' ? rig.replica({ prefix: 'other' }) : rig;
    expect(await race(() => locks.using(key, OVERTAKING, () => undefined))).toEqual({ afterMs: 100 });
  });
});
