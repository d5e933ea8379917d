import type { Claim, LockBackend } from '../../spi/lock-backend.js';
import type { Duration } from '../../common/duration.js';
import { asError, LockError, LockUnavailableError, quote } from '../../common/errors.js';
import { holdInScope } from '../context.js';
import type { LockEvents } from '../events.js';
import type { Gates } from '../gates.js';
import { ttlMsOf, type Terms } from '../options.js';
import { outcomeOf, type Calls } from '../outcome.js';
import type { RequestMonitor } from '../health/request-monitor.js';
import { RootClock } from '../../common/root-clock.js';
import type { ResolvedSettings } from '../settings.js';
import type { Line } from '../acquire/line.js';
import type { Granted } from '../acquire/verdict.js';
import { Cleanups } from './cleanups.js';
import { packHandle } from './handle.js';
import { Hold, subjectOf } from './hold.js';
import { Keeper } from './keeper.js';
import { HeldLease, type LeaseHost } from './lease.js';
import { Releaser } from './releaser.js';
import { Succession } from './succession.js';
import { Turns, turnsOf } from './turns.js';
import { retainedHold } from '../request-scope.js';

/** The locks that one service holds: kept alive, shared, given back, and cleaned up after. */
export class HeldLocks implements LeaseHost {
  readonly cleanups: Cleanups;
  private readonly keeper: Keeper;
  private readonly releaser: Releaser;
  private readonly succession: Succession;
  /** A holder that lost its lease to silence may be at work still: the lockDelay is for that, so nobody opens the key. */
  private readonly delaysAfterDeath: boolean;

  /** @param service whose scopes these leases open, for re-entry */
  constructor(
    backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly events: LockEvents,
    calls: Calls,
    gates: Gates,
    private readonly service: object,
    requests: RequestMonitor,
  ) {
    const { clock, callTimeoutMs } = settings;
    const rootClock = new RootClock(clock);
    this.delaysAfterDeath = (backend.traits.lockDelayMs ?? 0) > 0;
    this.cleanups = new Cleanups(rootClock, gates, events);
    this.keeper = new Keeper(
      rootClock,
      backend,
      calls,
      callTimeoutMs,
      (hold) => this.onLost(hold),
      (event) => events.alert(event),
      requests,
    );
    this.succession = new Succession(backend, clock, calls);
    const { keeper, cleanups, succession } = this;
    this.releaser = new Releaser(backend, clock, calls, gates, keeper, cleanups, events, succession);
  }

  get size(): number {
    return this.keeper.size;
  }

  get all(): readonly Hold[] {
    return this.keeper.all;
  }

  /** How many clean-ups are left to do. */
  get owed(): number {
    return this.cleanups.size + this.releaser.insisting;
  }

  /** A lock that was granted; `startMs` is when its caller began to wait. */
  add(name: string, line: Line, { grant, uncertain, legacy }: Granted, terms: Terms, startMs: number): Hold {
    const hold = new Hold(name, grant, terms.renew, terms.minHoldMs, this.settings.clock, line);
    hold.uncertain = uncertain;
    hold.pattern = terms.pattern;
    hold.isKnownToLast = terms.lasting === true;
    hold.wasPassedOn = legacy !== undefined;
    const turnsMs = turnsOf(terms);
    if (turnsMs > 0)
      hold.turns = legacy?.turns ?? new Turns(grant.sentAtMs, this.settings.clock.now() + turnsMs, turnsMs);
    if (terms.renewEveryMs !== undefined) hold.renewAtLeastEvery(terms.renewEveryMs);
    this.keeper.add(hold);
    // now, because whoever hears of it may shut down what there is
    legacy?.taken();
    if (this.events.observed) {
      const waitedMs = this.settings.clock.now() - startMs;
      this.events.emit({ type: 'acquired', ...subjectOf(hold), waitedMs });
    }
    return hold;
  }

  /** A share of the lock that the scope around the caller holds; undefined when it holds none on this key. */
  share(key: string, terms: Terms): Hold | undefined {
    const enclosing = holdInScope(this.service, key);
    if (terms.lasting || (enclosing && !terms.reentrant)) return undefined;
    const hold = enclosing ?? retainedHold(this.service, key);
    if (!hold) return undefined;
    if (hold.state === 'held' && hold.expired) this.overdue(hold);
    if (hold.loss) throw hold.loss;
    const { mode, take, of } = hold.grant.claim;
    const covers =
      mode === 'exclusive' ||
      (mode === terms.mode && (mode === 'shared' || (terms.take <= take && terms.of === of)));
    if (!covers) {
      throw new LockError(
        `${quote(hold.name)} is held in ${mode} mode around this call, so acquiring it in ${terms.mode} mode here would deadlock. Acquire the stronger lock first.`,
        { key: hold.name },
      );
    }
    hold.shares++;
    if (this.events.observed) this.events.emit({ type: 'reentered', ...subjectOf(hold) });
    return hold;
  }

  leaseOn(holds: readonly [Hold, ...Hold[]], { minHoldMs }: Terms): HeldLease {
    // those that are shared were acquired with a minHold of their own, or none
    if (minHoldMs > 0) for (const hold of holds) if (hold.shares > 1) hold.lingerAtLeast(minHoldMs);
    return new HeldLease(this, holds);
  }

  /** Finds out at once whether the holds of these claims are still ours. */
  doubt(suspect: (claim: Claim) => boolean): void {
    this.succession.doubt();
    this.keeper.doubt((hold) => suspect(hold.grant.claim));
  }

  releaseAll(holds: readonly Hold[]): Promise<boolean> {
    return this.releaser.releaseAll(holds);
  }

  leaveAll(holds: readonly Hold[]): boolean {
    return holds.map((hold) => this.releaser.leave(hold)).every(Boolean);
  }

  async extendAll(holds: readonly Hold[], ttl: Duration): Promise<void> {
    const ttlMs = ttlMsOf(ttl);
    for (const hold of holds) await this.extend(hold, ttlMs);
  }

  releaseFailed(key: string, error: unknown): void {
    this.events.alert({ type: 'release-failed', key, error: asError(error) });
  }

  handleOf(holds: readonly Hold[]): string {
    for (const hold of holds) {
      hold.handedOver ||= !hold.renews;
      hold.isShown = true;
    }
    return packHandle(holds);
  }

  overdue(hold: Hold): void {
    this.keeper.lose(hold, 'silent');
  }

  /** Gives back what is held, and pays what is owed, until that time at the latest. */
  async close(endMs: number): Promise<void> {
    const { clock } = this.settings;
    await Promise.all(this.keeper.all.map((hold) => this.releaser.revoke(hold)));
    this.keeper.stop();
    await outcomeOf(clock, Math.max(0, endMs - clock.now()), () => this.releaser.settled());
    await this.cleanups.drain(Math.max(0, endMs - clock.now()));
  }

  private async extend(hold: Hold, wantedMs: number): Promise<void> {
    // whoever else shares it relies on its ttl
    const ttlMs = hold.shares > 1 ? Math.max(wantedMs, hold.grant.claim.ttlMs) : wantedMs;
    if (await this.keeper.extend(hold, ttlMs)) return;
    if (hold.loss) throw hold.loss;
    if (hold.state === 'released')
      throw new LockError(`The lock ${quote(hold.name)} has already been released.`, { key: hold.name });
    const failure = hold.renewalFailure;
    const remedy = failure?.isFinal ? failure.error.message : 'Try again.';
    throw new LockUnavailableError(
      `The lock server did not confirm the extension of ${quote(hold.name)}; the lease continues with the shorter of the old and the new ttl. ${remedy}`,
      { key: hold.name, ...(failure && { cause: failure.error }) },
    );
  }

  private onLost(hold: Hold): void {
    hold.end();
    const { loss } = hold;
    if (loss) {
      const heldMs = this.settings.clock.now() - hold.sinceMs;
      const blocked = hold.blockedMs === undefined ? {} : { blockedMs: hold.blockedMs };
      this.events.alert({ type: 'lost', ...subjectOf(hold), reason: loss.reason, heldMs, ...blocked });
    }
    // silence proves nothing: the server may keep it for us still; and it should, for whoever has the handle
    const mayBeOurs = loss?.reason === 'silent' || (loss?.reason === 'gone' && hold.uncertain);
    if (mayBeOurs && !hold.handedOver && !this.delaysAfterDeath) this.releaser.oweEnd(hold);
  }
}
