/** The competing instance that a `LockDriver` simulates. */
import type { KeyNamespace } from '../common/input/key.js';
import { leaseOf } from '../core/acquire/acquire-failure.js';
import { Locks } from '../core/locks.js';

/** A once-per-key call or a single flight's load that runs on another instance until the test ends it. */
export interface SimulatedCall {
  /** Ends it successfully. For a load, store the value first. */
  succeed(): Promise<void>;
  /** Ends it with an error, which frees the key at once. */
  fail(): Promise<void>;
  /** Kills its process. The key is free after the TTL. */
  crash(): Promise<void>;
}

export class OtherInstance extends Locks {
  /**
   * @param withinMs how long a success keeps the key
   * @param settle lets the service under test react to the end of the call
   */
  async begin(
    namespace: KeyNamespace,
    key: string,
    withinMs: number,
    settle: () => Promise<void>,
  ): Promise<SimulatedCall> {
    const options = this.terms({ wait: 0, reentrant: false, holdUntil: 'return' });
    const lease = leaseOf(await this.pipeline.acquire(key, options, { namespace }));
    const end = async (): Promise<void> => {
      await lease[Symbol.asyncDispose]();
      await settle();
    };
    return {
      succeed: () => {
        lease.lingerAtLeast(withinMs);
        return end();
      },
      fail: end,
      crash: () => {
        lease.leaveBehind();
        return end();
      },
    };
  }
}
