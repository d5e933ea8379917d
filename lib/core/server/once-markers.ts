/** Reads and clears the markers of once-per-key calls. */
import { quote } from '../../common/errors/errors.js';
import { namespacedKey } from '../../common/input/key.js';
import type { LockBackend, LockSnapshot } from '../../spi/lock-backend.js';
import type { BackendLifecycle } from './backend-lifecycle.js';
import type { HeldLock } from '../lease/held-lock.js';
import { identityOf } from '../lease/owner.js';
import type { RequestLimiters } from '../backend-calls/request-limiters.js';

/** The state of a once-per-key key that is not free. */
export interface OnceStatus {
  /** `running`: a call is in flight, awaits its commit, or has just crashed. `done`: a call has succeeded. */
  readonly state: 'running' | 'done';
  /** The `identity` of the instance that made the call. */
  readonly identity: string;
  /** The rest of `within` or, while it is running, of its lease. */
  readonly expiresInMs: number;
}

/**
 * A call holds an exclusive lock in the namespace `once`. On success it releases the lock with `within` as its linger
 * time, and that lingering lock is the marker. One atomic operation thus ends the call and records it, no claim is
 * granted while a marker exists, and the server expires it.
 */
export class OnceMarkers {
  /** The keys with a read in flight that no key limiter counts. */
  private readonly reading = new Set<string>();

  /** @param evicted called for a key that was, or may have been, evicted */
  constructor(
    private readonly backend: LockBackend,
    private readonly lifecycle: BackendLifecycle,
    private readonly limiters: RequestLimiters,
    private readonly prefix: string,
    private readonly evicted: (key: string) => void,
  ) {}

  /**
   * Also resolves with false if the server does not respond. Only a grant proves that there is no marker.
   *
   * @throws LockKeyError if the key is invalid
   */
  isDone(name: string): Promise<boolean> {
    const { backend, lifecycle, limiters, reading } = this;
    const key = namespacedKey(this.prefix, 'once', name);
    if (lifecycle.obstacle !== undefined || limiters.knownOutage(key)) return Promise.resolve(false);
    const isOneOfMany = reading.has(key);
    reading.add(key);
    const read = limiters.outcome(key, () => backend.inspect(key), isOneOfMany);
    return read.then((outcome) => {
      if (!isOneOfMany) reading.delete(key);
      // A third-party backend's response may be malformed.
      return outcome.ok && outcome.value?.holders?.[0]?.state === 'lingering';
    });
  }

  /** Sends the release that leaves a marker again, for the server to confirm it. Never rejects. */
  async repeatRelease(hold: HeldLock): Promise<'released' | 'gone' | 'unknown'> {
    const { grant } = hold;
    const outcome = await this.limiters.outcome(grant.claim.key, () =>
      this.backend.release(grant, hold.lingerMs),
    );
    return outcome.ok ? outcome.value : 'unknown';
  }

  async inspect(name: string): Promise<OnceStatus | null> {
    return statusOf(await this.snapshot(name));
  }

  /**
   * Clears the marker that it reads, and spares a later call or marker.
   *
   * @param force also evicts a running call
   * @param confirm is asked between the read and the eviction
   */
  async clear(
    name: string,
    force: boolean,
    confirm?: (status: OnceStatus) => Promise<boolean>,
  ): Promise<boolean> {
    const { backend } = this;
    const snapshot = await this.snapshot(name);
    const status = statusOf(snapshot);
    const holder = snapshot?.holders[0];
    if (!status || !holder || (status.state === 'running' && !force)) return false;
    if (confirm) {
      if (!(await confirm(status))) return false;
      // a running call may have succeeded meanwhile, and its marker has the same fencing token
      const current = (await this.snapshot(name))?.holders[0];
      if (current?.owner !== holder.owner || current.state !== holder.state) return false;
    }
    const key = namespacedKey(this.prefix, 'once', name);
    const { owner, fence } = holder;
    // Abandoning the claim, the usual substitute for `evictHolder`, leaves a lingering lock in place.
    const evict = (): Promise<boolean> => backend.evictHolder?.(key, { owner, fence }) ?? backend.evict(key);
    try {
      return await this.lifecycle.ask(`clear ${quote(name)}`, evict, { lane: 'markers', key });
    } finally {
      this.evicted(key);
    }
  }

  private async snapshot(name: string): Promise<LockSnapshot | null> {
    const key = namespacedKey(this.prefix, 'once', name);
    return this.lifecycle.ask(`inspect ${quote(name)}`, () => this.backend.inspect(key), {
      lane: 'markers',
      key,
    });
  }
}

function statusOf(snapshot: LockSnapshot | null): OnceStatus | null {
  const holder = snapshot?.holders[0];
  if (!holder) return null;
  const { state, owner, expiresInMs } = holder;
  return { state: state === 'lingering' ? 'done' : 'running', identity: identityOf(owner), expiresInMs };
}
