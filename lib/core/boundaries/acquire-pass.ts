import { CombinedSignal } from '../../common/async/abort.js';
import type { NamedKey } from '../../common/input/key.js';
import type { AcquireFailure } from '../acquire/acquire-failure.js';
import type { Acquirer, SharingPass } from '../acquire/acquirer.js';
import type { Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { HeldLease } from '../lease/lease.js';
import { remainingWaitMs, type ResolvedLockOptions } from '../input/options.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Caller } from './caller.js';
import { LockOwners } from './lock-owners.js';
import type { SharingWarnings } from './sharing-warnings.js';
import type { AnyBoundary } from './transaction-boundaries.js';
import { WaitList, type Poll } from './wait-list.js';

/** The collaborators that all passes of one lock service share. */
export interface PassContext {
  readonly settings: Pick<ResolvedSettings, 'clock' | 'ttlMs'>;
  readonly acquirer: Acquirer;
  readonly warnings: SharingWarnings;
}

/** How often a single attempt checks that it still waits only for its siblings. */
const SIBLING_CHECK_MS = 100;

/** The caller of each lease that has come from a pass. */
const callers = new WeakMap<object, Caller>();

interface ServerRecord {
  readonly byKey: Map<string, object[]>;
  readonly key: string;
  readonly passes: object[];
}

/**
 * One pass over the keys of an acquisition. For each key in order, the pass either waits in this process for a lock that
 * the caller can share, or lets the acquirer ask the server.
 *
 * The acquisition restarts with a new pass if one of the caller's own boundaries obtains such a key in the meantime.
 * At the server, the caller would wait for the end of that boundary, which in turn waits for the caller.
 *
 * A "boundary" is a request or transaction that keeps ("retains") the locks of its calls until it ends. The "owners" of
 * a lock are the calls and boundaries of this process that use it. To "enter" a lock is to become one of its owners.
 */
export class AcquirePass implements SharingPass {
  /** The keys that were requested from the server. */
  readonly claimed: NamedKey[] = [];
  /** The keys for which the caller waited behind other owners in this process. */
  readonly awaited: NamedKey[] = [];
  /** The shared locks of which this pass has become an owner. */
  private readonly entered = new Set<LockOwners>();
  /** For each entered lock, the caller's parent: the innermost call around the caller that holds the lock. */
  readonly parents = new Set<Scope>();
  /** Run when the pass ends. */
  readonly cleanups: (() => void)[] = [];
  isRestarted = false;
  uncountedMs = 0;
  cancelWait: (() => void) | undefined;
  /** The calls that wait for this pass instead of asking the server too. */
  private followers: WaitList | undefined;
  /** The entries in the `atServer` of its caller's boundaries. */
  private readonly records: ServerRecord[] = [];
  private readonly startMs: number;

  constructor(
    private readonly context: PassContext,
    private readonly caller: Caller,
    private readonly options: ResolvedLockOptions,
  ) {
    this.startMs = context.settings.clock.now();
  }

  /** The passes of one service that wait at the server for the key, and whose callers are inside the boundary. */
  static atServer(context: PassContext, boundary: AnyBoundary, key: string): AcquirePass[] {
    return boundary.atServer?.get(key)?.filter((pass) => AcquirePass.belongsTo(context, pass)) ?? [];
  }

  private static belongsTo(context: PassContext, pass: object): pass is AcquirePass {
    return pass instanceof AcquirePass && pass.context === context;
  }

  /** Aborts this pass, so that the acquisition starts a new one. The caller's own abort has priority. */
  restart(): void {
    if (this.options.signal?.aborted) return;
    this.isRestarted = true;
    this.cancelWait?.();
  }

  /** Call for a key requested from the server. Restarts if the caller can now share a lock of this process instead. */
  restartIfShared(key: string): void {
    if (this.canShare(key)) this.restart();
  }

  /**
   * Returns a share of the key's lock, or undefined if the acquirer must ask the server. The result is a Promise only
   * if the caller has to wait in this process, and resolves with a failure if that wait times out or is aborted.
   *
   * @throws LockLostError, LockError if the lock cannot be shared
   */
  share(named: NamedKey): HeldLock | undefined | Promise<HeldLock | AcquireFailure | undefined> {
    const hold = this.caller.sharedHold(named.key);
    if (hold) {
      if (this.tryEnter(named, hold)) return this.context.acquirer.held.share(hold, this.options);
      this.awaited.push(named);
      return this.awaitTurn(named, hold);
    }
    // Nothing around the caller has the key. If a parallel call has requested it already, one request serves both.
    const leader = this.findLeader(named.key);
    if (leader) return this.follow(named, leader);
    this.claim(named);
    return undefined;
  }

  canShare(key: string): boolean {
    return this.caller.sharedHold(key) !== undefined;
  }

  /** The pass has reserved the caller's turn at each lock that it shares. Its lease takes over those turns. */
  transferTo(lease: HeldLease): void {
    callers.set(lease, this.caller);
    for (const owners of this.entered) owners.transfer(this, lease);
  }

  /**
   * Unregisters the pass and wakes its followers. A pass that failed or restarted also leaves the locks that it has
   * entered, so that other calls get their turn. After a success, the new lease has already replaced it as their owner.
   */
  end(): void {
    for (const { byKey, key, passes } of this.records) {
      if (passes.length === 1) byKey.delete(key);
      else passes.splice(passes.indexOf(this), 1);
    }
    for (const cleanup of this.cleanups) cleanup();
    for (const owners of this.entered) owners.remove(this);
    this.followers?.wake();
  }

  /**
   * Returns true if the caller may use the held lock now, and false if it must wait for its turn. Unless overlap is
   * allowed, an admitted pass is recorded as an owner, so that later calls find the lock in use.
   */
  private tryEnter({ key, name }: NamedKey, hold: HeldLock): boolean {
    const { caller } = this;
    const outerCalls = caller.callsHolding(key);
    const [parent] = outerCalls;
    const policy = this.overlapPolicy(key, hold, parent);
    if (policy === 'allow') return true;
    const owners = LockOwners.of(hold);
    // The calls around the caller are recorded as owners only now that a second call wants their lock.
    owners.addCalls(outerCalls);
    if (owners.blocking(parent, caller.boundaries).length > 0) {
      if (policy === 'wait') return false;
      this.context.warnings.overlap(name, caller.call);
    }
    owners.add(this, outerCalls);
    this.entered.add(owners);
    if (parent) this.parents.add(parent);
    return true;
  }

  /**
   * Decides what the caller does if another owner in this process is using the lock: `wait` for its turn, `warn` and
   * run at the same time, or `allow` the overlap without a warning.
   *
   * @param parent the innermost call around the caller that holds the lock; undefined if only a boundary holds it
   */
  private overlapPolicy(key: string, hold: HeldLock, parent: Scope | undefined): 'wait' | 'warn' | 'allow' {
    const { caller, options } = this;
    // Readers never exclude each other.
    if (hold.mode === 'shared') return 'allow';
    // Calls that share a lock through a request or transaction are independent critical sections, so they take turns.
    if (!parent || caller.hasBoundaryInside(parent, key)) return 'wait';
    if (options.reentrant === 'serial') return 'wait';
    // A call that asks for a read lock or permits does not expect to run alone.
    if (options.mode !== 'exclusive') return 'allow';
    // A `serial` parent is the subscriber of a locked Observable, whose nested calls run one at a time.
    return parent.serial ? 'wait' : 'warn';
  }

  /**
   * Waits for the caller's turn at a lock that this process already holds, but that another call or boundary is using.
   * Resolves with a share of that lock, or with a failure on timeout or abort.
   *
   * During the wait, the lock may be released or may no longer be available to the caller. The result is then that of a
   * new call of `share`, which is undefined if the acquirer must ask the server.
   */
  private async awaitTurn(named: NamedKey, hold: HeldLock): Promise<HeldLock | AcquireFailure | undefined> {
    const owners = LockOwners.of(hold);
    const poll: Poll = () => {
      // The call or boundary through which the caller shared the lock may have ended during the wait.
      if (this.caller.sharedHold(named.key) !== hold) return 'leave';
      return this.tryEnter(named, hold) ? 'enter' : 'stay';
    };
    const { clock } = this.context.settings;
    const sinceMs = clock.now();
    if (!(await this.wait(owners.waiters, poll, this.watchTurns(named, hold)))) return this.failure(named);
    const hasEntered = this.entered.has(owners);
    const waitedMs = clock.now() - sinceMs;
    if (hasEntered || waitedMs > this.options.waitMs) this.uncountedMs += waitedMs;
    // This code resumes a moment after the poll, and the last lease may have released the lock in between.
    if (hasEntered && hold.state !== 'released') return this.context.acquirer.held.share(hold, this.options);
    return this.share(named);
  }

  /**
   * Returns the extension of a wait that has expired. It starts again if the turn has passed on since it began, or if the
   * caller waits only for running siblings. Calls that a boundary keeps apart under an exclusive lock are no siblings.
   */
  private watchTurns({ key, name }: NamedKey, hold: HeldLock): () => number {
    const { caller } = this;
    const { settings, warnings } = this.context;
    const blockers = (): object[] =>
      LockOwners.of(hold).blocking(caller.callsHolding(key)[0], caller.boundaries);
    const isSibling = (owner: object): boolean =>
      caller.isSiblingOf(owner instanceof AcquirePass ? owner.caller : callers.get(owner));
    let before = blockers();
    let turnMs = 0;
    return () => {
      const now = blockers();
      const hasParent = caller.callsHolding(key).length > 0 || caller.call.kept === hold;
      const isNested = hasParent || caller.emitters.length > 0;
      const isBehindSiblings = (isNested || hold.mode === 'permits') && now.every(isSibling);
      const isSameTurn = now.some((owner) => before.includes(owner));
      if (isSameTurn && !isBehindSiblings) return 0;
      if (turnMs >= settings.ttlMs) warnings.longLocalWait(name, turnMs, caller.call);
      // `tryAcquire` never waits.
      const takesTurn = hasParent && isBehindSiblings && caller.call.record?.hasCallback !== false;
      const moreMs = this.options.waitMs || (takesTurn ? SIBLING_CHECK_MS : 0);
      turnMs = (isSameTurn ? turnMs : 0) + moreMs;
      before = now;
      return moreMs;
    };
  }

  /**
   * Finds a parallel call that is already asking the server for the key, and whose lock the caller will be able to share.
   *
   * @example
   * db.transaction(() =>
   *   Promise.all([reserve('a'), reserve('a')]), // the second call follows the first
   * );
   */
  private findLeader(key: string): AcquirePass | undefined {
    const { boundaries } = this.caller;
    // The server can grant read locks and permits to several calls at once, so each of those calls asks for itself.
    if (this.options.mode !== 'exclusive') return undefined;
    for (const boundary of boundaries) {
      const leader = boundary.atServer?.get(key)?.find((pass) => AcquirePass.belongsTo(this.context, pass));
      // The leader's lock serves the caller only if the lock is exclusive and their common boundary will keep it.
      if (leader?.options.mode !== 'exclusive' || !leader.caller.retainers.includes(boundary)) continue;
      // The boundaries must be the same: a leader outside a boundary of the caller may be waiting for that boundary.
      const ofLeader = leader.caller.boundaries;
      if (ofLeader.length === boundaries.length && ofLeader.every((one) => boundaries.includes(one)))
        return leader;
    }
    return undefined;
  }

  /** Waits until the leader's pass has ended, with or without the lock, and then starts over for the key. */
  private async follow(named: NamedKey, leader: AcquirePass): Promise<HeldLock | AcquireFailure | undefined> {
    const isWoken = await this.wait((leader.followers ??= new WaitList()), () => 'leave');
    return isWoken ? this.share(named) : this.failure(named);
  }

  /** Records that the key is requested from the server, so that the caller's boundaries can find and restart this pass. */
  private claim(named: NamedKey): void {
    this.claimed.push(named);
    const { key } = named;
    for (const boundary of this.caller.possibleBoundaries) {
      const byKey = (boundary.atServer ??= new Map<string, object[]>());
      const passes = byKey.get(key) ?? [];
      passes.push(this);
      byKey.set(key, passes);
      this.records.push({ byKey, key, passes });
    }
  }

  /** Waits for the rest of the caller's `wait`. Resolves with false on timeout or abort. */
  private wait(list: WaitList, poll: Poll, extend?: () => number): Promise<boolean> {
    const { clock } = this.context.settings;
    const restart = new AbortController();
    this.cancelWait = () => restart.abort();
    if (this.isRestarted) restart.abort();
    const aborts = new CombinedSignal([
      restart.signal,
      ...(this.options.signal ? [this.options.signal] : []),
    ]);
    this.cleanups.push(() => aborts.end());
    const waitMs = remainingWaitMs(clock, this.startMs + this.uncountedMs, this.options);
    return list.wait(poll, clock, waitMs, aborts.signal, extend);
  }

  /** Describes a wait in this process that timed out or was aborted. */
  private failure({ name }: NamedKey): AcquireFailure {
    const { signal } = this.options;
    const verdict: AcquireFailure['verdict'] =
      this.isRestarted || signal?.aborted
        ? { kind: 'aborted', reason: signal?.reason as unknown }
        : { kind: 'busy', busy: {} };
    return { name, waitedMs: this.context.settings.clock.now() - this.startMs, verdict, heldLocally: true };
  }
}
