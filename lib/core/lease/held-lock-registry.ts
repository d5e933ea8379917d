import type { Claim, LockBackend } from '../../spi/lock-backend.js';
import type { Duration } from '../../common/input/duration.js';
import {
  asError,
  LockError,
  LockUnavailableError,
  quote,
  type LossReason,
} from '../../common/errors/errors.js';
import type { LockEvent, LockEvents } from '../telemetry/events.js';
import type { EvictionNotices } from '../holders/eviction-notices.js';
import type { RequestLimiters } from '../backend-calls/request-limiters.js';
import { ttlMsOf, type ResolvedLockOptions } from '../input/options.js';
import { outcomeOf, type CallRunner } from '../backend-calls/outcome.js';
import type { RequestMonitor } from '../health/request-monitor.js';
import type { RootClock } from '../../common/async/root-context.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { AcquireRequest } from '../acquire/acquire-context.js';
import type { Granted } from '../acquire/verdict.js';
import { CleanupQueue } from './cleanup-queue.js';
import { packHandle } from './handle.js';
import { HeldLock, subjectOf } from './held-lock.js';
import { HeldLockCleanups } from './held-lock-cleanups.js';
import { LeaseRenewer } from './lease-renewer.js';
import { HeldLease, type LeaseHost } from './lease.js';
import { Releaser } from './releaser.js';
import { LocalHandoff } from './local-handoff.js';
import { HandoffWindow, handoffWindowMs } from './handoff-window.js';
import { inputWarningsOf } from '../input/input-warnings.js';

/** Owns the locks that one service holds, and coordinates their renewal, reentrant sharing, release and cleanup. */
export class HeldLockRegistry implements LeaseHost {
  readonly cleanups: CleanupQueue;
  private readonly holdCleanups: HeldLockCleanups;
  private readonly renewer: LeaseRenewer;
  private readonly releaser: Releaser;
  private readonly handoff: LocalHandoff;
  /** A holder whose lease expired locally may still be running, so a cleanup must not cut `lockDelay` short. */
  private readonly hasLockDelay: boolean;
  private readonly backendName: string;
  /** The latest log line that had to wait for the eviction notices. A shutdown awaits it. */
  private lossLogged: Promise<void> | undefined;

  constructor(
    backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly events: LockEvents,
    rootClock: RootClock,
    calls: CallRunner,
    limiters: RequestLimiters,
    requests: RequestMonitor,
    private readonly evictions: Pick<EvictionNotices, 'explain'>,
  ) {
    const { clock, callTimeoutMs } = settings;
    this.hasLockDelay = (backend.traits.lockDelayMs ?? 0) > 0;
    this.backendName = backend.traits.name;
    this.cleanups = new CleanupQueue(rootClock, limiters, events);
    this.holdCleanups = new HeldLockCleanups(backend, this.cleanups, (hold) => this.onGoneAfterEnd(hold));
    this.renewer = new LeaseRenewer(
      rootClock,
      backend,
      calls,
      callTimeoutMs,
      (hold, reason) => this.onLost(hold, reason),
      (event) => events.alert(event),
      requests,
    );
    this.handoff = new LocalHandoff(backend, clock, calls);
    const { renewer, holdCleanups, handoff } = this;
    this.releaser = new Releaser(
      backend,
      clock,
      calls,
      limiters,
      renewer,
      holdCleanups,
      events,
      handoff,
      (hold, reason) => this.reportLoss(hold, reason),
    );
  }

  get size(): number {
    return this.renewer.size;
  }

  get all(): readonly HeldLock[] {
    return this.renewer.all;
  }

  /** The number of pending cleanups and release retries. */
  get pendingCleanups(): number {
    return this.cleanups.size + this.releaser.retrying;
  }

  /** Registers a granted lock. */
  add(
    request: Pick<AcquireRequest, 'name' | 'waitQueue' | 'options' | 'call' | 'sinceMs'>,
    { grant, uncertain, offer }: Granted,
  ): HeldLock {
    const { name, waitQueue, options, sinceMs } = request;
    const { lasting } = request.call;
    const hold = new HeldLock(name, grant, options.renew, options.minHoldMs, this.settings.clock, waitQueue);
    hold.pattern = options.pattern;
    hold.backendName = this.backendName;
    hold.isKnownToLast = lasting !== undefined;
    const localHandoffMs = handoffWindowMs(options);
    const handoffWindow =
      localHandoffMs > 0
        ? (offer?.handoffWindow ??
          new HandoffWindow(grant.sentAtMs, this.settings.clock.now() + localHandoffMs, localHandoffMs))
        : undefined;
    hold.recordAcquisition(uncertain, offer !== undefined, handoffWindow);
    if (lasting?.renewEveryMs !== undefined) hold.renewAtLeastEvery(lasting.renewEveryMs);
    this.renewer.add(hold);
    // Before the event, because a listener may shut the service down.
    offer?.taken();
    if (this.events.observed) {
      const waitedMs = this.settings.clock.now() - sinceMs;
      this.events.emit({ type: 'acquired', ...subjectOf(hold), waitedMs });
    }
    return hold;
  }

  /**
   * Reenters a held lock.
   *
   * @throws LockLostError, LockError if it was lost or its mode is too weak
   */
  share(hold: HeldLock, options: ResolvedLockOptions): HeldLock {
    if (hold.state === 'held' && hold.expired) this.overdue(hold);
    if (hold.loss) throw hold.loss;
    const { mode, take, of } = hold.grant.claim;
    const covers =
      mode === 'exclusive' ||
      (mode === options.mode && (mode === 'shared' || (options.take <= take && options.of === of)));
    if (!covers) {
      throw new LockError(
        `${quote(hold.name)} is held in ${mode} mode around this call, so acquiring it in ${options.mode} mode here would deadlock. Acquire the stronger lock first.`,
        { key: hold.name },
      );
    }
    hold.addShare();
    if (this.events.observed) this.events.emit({ type: 'reentered', ...subjectOf(hold) });
    return hold;
  }

  leaseOn(
    holds: readonly [HeldLock, ...HeldLock[]],
    { minHoldMs, holdUntil, onLost }: ResolvedLockOptions,
  ): HeldLease {
    // A reentered lock was acquired without this call's minHold.
    if (minHoldMs > 0) for (const hold of holds) if (hold.shares > 1) hold.lingerAtLeast(minHoldMs);
    return new HeldLease(this, holds, holdUntil === 'return', onLost !== 'report');
  }

  /** Checks immediately whether the locks of the matching claims are still held. */
  revalidate(matches: (claim: Claim) => boolean): void {
    this.handoff.invalidate();
    this.renewer.revalidate((hold) => matches(hold.grant.claim));
  }

  releaseAll(holds: readonly HeldLock[]): Promise<boolean> {
    return this.releaser.releaseAll(holds);
  }

  /** Resolves when the releases that are in flight now have settled. */
  awaitReleases(): Promise<void> {
    return this.releaser.currentSettled();
  }

  leaveAll(holds: readonly HeldLock[]): boolean {
    return holds.map((hold) => this.releaser.leave(hold)).every(Boolean);
  }

  async extendAll(holds: readonly HeldLock[], ttl: Duration): Promise<void> {
    const ttlMs = ttlMsOf(ttl);
    inputWarningsOf({ clock: this.settings.clock, log: this.events.log }).checkDurations('extend()', { ttl });
    for (const hold of holds) await this.extend(hold, ttlMs);
  }

  releaseFailed(key: string, error: unknown): void {
    this.events.alert({ type: 'release-failed', key, error: asError(error) });
  }

  handleOf(holds: readonly HeldLock[]): string {
    for (const hold of holds) hold.recordHandle();
    return packHandle(holds);
  }

  overdue(hold: HeldLock): void {
    this.renewer.lose(hold, 'silent');
  }

  /** Releases all locks and drains cleanups until `endMs`. */
  async close(endMs: number): Promise<void> {
    const { clock } = this.settings;
    const leftMs = (): number => Math.max(0, endMs - clock.now());
    await Promise.all(this.renewer.all.map((hold) => this.releaser.revoke(hold)));
    this.renewer.stop();
    await outcomeOf(clock, leftMs(), () => this.releaser.settled());
    await this.cleanups.drain(leftMs());
    const { lossLogged } = this;
    if (lossLogged) await outcomeOf(clock, leftMs(), () => lossLogged);
  }

  private async extend(hold: HeldLock, wantedMs: number): Promise<void> {
    // Other reentrant leases rely on the current TTL.
    const ttlMs = hold.shares > 1 ? Math.max(wantedMs, hold.grant.claim.ttlMs) : wantedMs;
    if (await this.renewer.extend(hold, ttlMs)) return;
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

  private onLost(hold: HeldLock, reason: LossReason): void {
    hold.end();
    // A lock that was transferred with its handle is meant to end here. Its adopter reports any loss.
    if (hold.handedOver) return this.releaser.emitReleased(hold, undefined);
    this.reportLoss(hold, reason);
    // After a local expiry the server may still hold the lock.
    const needsCleanup =
      (reason === 'silent' && !hold.isLeftToExpire) || (reason === 'gone' && hold.uncertain);
    if (needsCleanup && !this.hasLockDelay) this.holdCleanups.afterLoss(hold);
  }

  /** Emits and logs a loss. Called once per lost lock, whether a renewal, the deadline or the release revealed it. */
  private reportLoss(hold: HeldLock, reason: LossReason): void {
    const event = this.lossEvent(hold, reason);
    if (reason !== 'gone') return this.events.alert(event);
    this.logGone(hold, event);
    this.events.emit(event);
  }

  /** Only logs a loss that a background release has revealed, because the lock has already ended with `released`. */
  private onGoneAfterEnd(hold: HeldLock): void {
    if (hold.loseAtRelease('gone')) this.logGone(hold, this.lossEvent(hold, 'gone'));
  }

  /** The log line waits for the name of an operator. */
  private logGone(hold: HeldLock, event: LockEvent): void {
    this.lossLogged = this.evictions.explain(hold, () => this.events.log?.write(event)) ?? this.lossLogged;
  }

  private lossEvent(hold: HeldLock, reason: LossReason): LockEvent {
    const heldMs = this.settings.clock.now() - hold.sinceMs;
    const blocked = hold.blockedMs === undefined ? {} : { blockedMs: hold.blockedMs };
    return { type: 'lost', ...subjectOf(hold), reason, heldMs, ...blocked };
  }
}
