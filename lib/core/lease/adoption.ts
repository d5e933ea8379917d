import type { LockBackend, RenewOutcome } from '../../spi/lock-backend.js';
import {
  LockConfigurationError,
  LockLostError,
  LockTimeoutError,
  LockUnavailableError,
  quote,
} from '../../common/errors/errors.js';
import { canonicalKey } from '../../common/input/key.js';
import type { BackendLifecycle } from '../server/backend-lifecycle.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Acquirer } from '../acquire/acquirer.js';
import { unpackHandle, type HandlePart } from './handle.js';
import { renewOutcomesOf } from './lease-renewer.js';
import { HeldLease } from './lease.js';
import { createHash } from 'node:crypto';
import { onceAborted } from '../../common/async/abort.js';
import { errorOf } from '../acquire/acquire-failure.js';
import type { LockCall } from '../input/lock-call.js';

/** Takes over leases from their handles. A lease is adopted only after the server has renewed all of its locks. */
export class Adoption {
  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly lifecycle: BackendLifecycle,
    private readonly acquirer: Acquirer,
  ) {}

  /**
   * Picks one adopter with a second lock, named after the grant. The marker is held as long as the lease and lingers for
   * one more TTL, so it also outlasts a release that the server never received.
   *
   * @param reportsEnd whether a caller that comes after the end of the lease learns of that, as the retry of a job must
   */
  async adoptOnce(
    handle: string,
    options: ResolvedLockOptions,
    call: LockCall,
    reportsEnd: boolean,
  ): Promise<HeldLease> {
    const parts = unpackHandle(handle);
    assertSamePrefix(parts, this.settings.prefix);
    await this.lifecycle.start();
    const ttlMs = Math.max(options.ttlMs, ...parts.map(({ grant }) => grant.claim.ttlMs));
    const marker = await this.acquireMarker(parts[0], { ...options, ttlMs }, call);
    if (!(marker instanceof HeldLease))
      throw reportsEnd && (await this.hasEnded(parts[0])) ? endedError(parts[0]) : marker;
    try {
      const lease = await this.adopt(handle, options, call);
      const end = (): void => {
        for (const hold of marker.holdsByKey.values()) hold.lingerAtLeast(ttlMs);
        void marker[Symbol.asyncDispose]();
      };
      lease.endWith([marker]);
      lease.onEnd(end);
      onceAborted(lease.signal, end);
      return lease;
    } catch (error) {
      await marker[Symbol.asyncDispose]();
      throw error;
    }
  }

  private async hasEnded({ name, grant: { claim } }: HandlePart): Promise<boolean> {
    const state = await this.lifecycle.ask(`adopt ${quote(name)}`, () => this.backend.inspect(claim.key), {
      lane: 'adoptions',
    });
    return !state?.holders.some((holder) => holder.owner === claim.owner && holder.state === undefined);
  }

  /** Resolves with an error if another caller has the marker. */
  private async acquireMarker(
    { name: key, grant }: HandlePart,
    options: ResolvedLockOptions,
    call: LockCall,
  ): Promise<HeldLease | LockTimeoutError> {
    const name = `adopted:${createHash('sha256').update(`${grant.claim.owner} ${grant.fence}`).digest('hex').slice(0, 32)}`;
    const result = await this.acquirer.acquire(
      [{ name, key: canonicalKey(this.settings.prefix, name) }],
      { ...options, waitMs: 0, localHandoffMs: 0, renew: true, pattern: 'adopted' },
      { ...call, lasting: {} },
    );
    if (result instanceof HeldLease) return result;
    if (result.verdict.kind !== 'busy' || result.verdict.unsent) throw errorOf(result);
    return new LockTimeoutError(
      `Could not adopt ${quote(key)}: another caller has already adopted this handle. This delivery is a duplicate, unless that caller has crashed. If it may have, retry when the lease has expired.`,
      { key, waitedMs: 0, holder: result.verdict.busy.holder },
    );
  }

  async adopt(handle: string, options: ResolvedLockOptions, call: LockCall): Promise<HeldLease> {
    const { clock, prefix } = this.settings;
    const parts = unpackHandle(handle);
    const [{ name }] = parts;
    assertSamePrefix(parts, prefix);
    await this.lifecycle.start();
    const sentAtMs = clock.now();
    const grants = parts.map(({ grant }) => grant);
    const outcomes = renewOutcomesOf(
      await this.lifecycle.ask(`adopt ${quote(name)}`, () => this.backend.renew(grants), {
        lane: 'adoptions',
      }),
    );
    assertRenewed(parts, outcomes);
    const lease = this.acquirer.adopt(parts, sentAtMs, options, call);
    if (lease) return lease;
    throw new LockUnavailableError(`Could not adopt ${quote(name)}: the response arrived too late.`, {
      key: name,
    });
  }
}

/** @throws LockConfigurationError when a lock of a handle is from a service with another prefix */
function assertSamePrefix(parts: readonly HandlePart[], prefix: string): void {
  for (const { grant, name } of parts) {
    if (grant.claim.key === canonicalKey(prefix, name)) continue;
    throw new LockConfigurationError(
      `The handle of ${quote(name)} is from a service with another prefix; adopt it where the prefix is the same.`,
    );
  }
}

/**
 * @throws LockLostError if the handle's owner no longer holds a lock
 * @throws LockUnavailableError if the outcome of a renewal is unknown
 */
function assertRenewed(parts: readonly HandlePart[], outcomes: readonly RenewOutcome[]): void {
  parts.forEach((part, index) => {
    const { name: key } = part;
    const outcome = outcomes[index];
    if (outcome === 'renewed') return;
    if (outcome !== 'gone') {
      const message = `Could not adopt ${quote(key)}: the lock server did not confirm it; try again.`;
      throw new LockUnavailableError(message, { key });
    }
    throw endedError(part);
  });
}

function endedError({ name: key, grant: { fence } }: HandlePart): LockLostError {
  const message = `The lock ${quote(key)} is no longer held by the owner of this handle; acquire it again.`;
  return new LockLostError(message, { key, reason: 'gone', fence });
}
