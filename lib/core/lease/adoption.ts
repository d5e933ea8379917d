import type { LockBackend, RenewOutcome } from '../../spi/lock-backend.js';
import {
  LockConfigurationError,
  LockLostError,
  LockTimeoutError,
  LockUnavailableError,
  quote,
} from '../../common/errors.js';
import { canonicalKey } from '../../common/key.js';
import type { BackendLife } from '../backend-life.js';
import type { Terms } from '../options.js';
import type { ResolvedSettings } from '../settings.js';
import type { Acquirer } from '../acquire/acquirer.js';
import { unpackHandle, type HandlePart } from './handle.js';
import { answersOf } from './keeper.js';
import { HeldLease } from './lease.js';
import { createHash } from 'node:crypto';
import { onceAborted } from '../../common/abort.js';
import { errorOf } from '../acquire/refusal.js';

/** Goes on with leases that somebody else began, by their handles. */
export class Adoption {
  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly life: BackendLife,
    private readonly acquirer: Acquirer,
  ) {}

  /**
   * Picks one adopter with a second lock, named after the grant. The marker is held as long as the lease and lingers for
   * one more TTL, so it also outlasts a release that the server never received.
   */
  async adoptOnce(handle: string, terms: Terms): Promise<HeldLease> {
    const parts = unpackHandle(handle);
    assertSamePrefix(parts, this.settings.prefix);
    await this.life.start();
    const ttlMs = Math.max(terms.ttlMs, ...parts.map(({ grant }) => grant.claim.ttlMs));
    const marker = await this.acquireMarker(parts[0], { ...terms, ttlMs });
    try {
      const lease = await this.adopt(handle, terms);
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

  private async acquireMarker({ name: key, grant }: HandlePart, terms: Terms): Promise<HeldLease> {
    const name = `adopted:${createHash('sha256').update(`${grant.claim.owner} ${grant.fence}`).digest('hex').slice(0, 32)}`;
    const reply = await this.acquirer.obtain([{ name, key: canonicalKey(this.settings.prefix, name) }], {
      ...terms,
      waitMs: 0,
      turnsMs: 0,
      renew: true,
      lasting: true,
      pattern: 'adopted',
    });
    const result = reply.take();
    if (result instanceof HeldLease) return result;
    if (result.verdict.kind !== 'busy' || result.verdict.unsent) throw errorOf(result);
    throw new LockTimeoutError(
      `Could not adopt ${quote(key)}: another caller has already adopted this handle. Treat this delivery as a duplicate.`,
      { key, waitedMs: 0, holder: result.verdict.busy.holder },
    );
  }

  async adopt(handle: string, terms: Terms): Promise<HeldLease> {
    const { clock, prefix } = this.settings;
    const parts = unpackHandle(handle);
    const [{ name }] = parts;
    assertSamePrefix(parts, prefix);
    await this.life.start();
    const sentAtMs = clock.now();
    const grants = parts.map(({ grant }) => grant);
    const answers = answersOf(await this.life.ask(`adopt ${quote(name)}`, () => this.backend.renew(grants)));
    assertRenewed(parts, answers);
    const lease = this.acquirer.adopt(parts, sentAtMs, terms);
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
 * @throws LockLostError when a lock of a handle is not its owner's any more
 * @throws LockUnavailableError when the server did not say so, nor that it is
 */
function assertRenewed(parts: readonly HandlePart[], answers: readonly RenewOutcome[]): void {
  parts.forEach(({ name: key, grant: { fence } }, index) => {
    const answer = answers[index];
    if (answer === 'renewed') return;
    if (answer !== 'gone') {
      const message = `Could not adopt ${quote(key)}: the lock server did not confirm it; try again.`;
      throw new LockUnavailableError(message, { key });
    }
    const message = `The lock ${quote(key)} is no longer held by the owner of this handle; acquire it again.`;
    throw new LockLostError(message, { key, reason: 'gone', fence });
  });
}
