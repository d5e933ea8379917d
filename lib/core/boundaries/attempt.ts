import type { NamedKey } from '../../common/key.js';
import type { AcquireFailure } from '../acquire/acquire-failure.js';
import type { Acquirer } from '../acquire/acquirer.js';
import type { Scope } from '../context/context.js';
import type { HeldLock } from '../lease/held-lock.js';
import { remainingWaitMs, type ResolvedLockOptions } from '../input/options.js';
import type { ResolvedSettings } from '../input/settings.js';
import type { Caller } from './caller.js';
import { LockOwners } from './lock-owners.js';
import type { SharingWarnings } from './sharing-warnings.js';
import type { AnyBoundary } from './transaction-boundaries.js';
import { WaitList, type Poll } from './wait-list.js';

const RESTART = Symbol('a boundary of the caller now has the key');

/** The collaborators of the attempts of one service. */
export interface AttemptContext {
  readonly settings: Pick<ResolvedSettings, 'clock' | 'strict'>;
  readonly acquirer: Acquirer;
  readonly warnings: SharingWarnings;
  /** The attempts that have asked the server for a key, by boundary around them and by key. */
  readonly atServer: WeakMap<AnyBoundary, Map<string, Set<Attempt>>>;
}

/**
 * One pass over the keys of an acquisition. For each key in order, it waits for its turn at a lock that the caller can
 * share, or leaves the key to the server.
 *
 * It restarts if a boundary of the caller obtains a key that it has left to the server, because it would wait there for
 * the end of its own boundary.
 */
export class Attempt {
  /** The keys that it left to the server. */
  readonly claimed: NamedKey[] = [];
  /** The keys for which it waited behind other owners in this process. */
  readonly awaited: NamedKey[] = [];
  /** The locks that it has entered as an owner. */
  readonly entered = new Set<LockOwners>();
  /** The innermost calls around it whose locks it has entered. */
  readonly parents = new Set<Scope>();
  private readonly controller = new AbortController();
  /** Calls that wait for its result instead of asking the server too. */
  private followers: WaitList | undefined;
  private readonly cleanups: (() => void)[] = [];
  private readonly startMs: number;

  constructor(
    private readonly context: AttemptContext,
    private readonly caller: Caller,
    private readonly options: ResolvedLockOptions,
  ) {
    this.startMs = context.settings.clock.now();
  }

  /** Aborts on a restart, or with `abort`. */
  get signal(): AbortSignal {
    return this.controller.signal;
  }

  get isRestarted(): boolean {
    return this.signal.reason === RESTART;
  }

  abort(reason: unknown): void {
    this.controller.abort(reason);
  }

  restart(): void {
    this.abort(RESTART);
  }

  /** Restarts if the caller can now share a key that it has left to the server. */
  restartIfShared(key: string): void {
    if (this.caller.sharedHold(key)) this.restart();
  }

  /**
   * Returns a share of the key's lock, or undefined to ask the server. Synchronous unless it has to wait.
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
    const leader = this.findLeader(named.key);
    if (leader) return this.follow(named, leader);
    this.claim(named);
    return undefined;
  }

  /** Leaves the locks that no lease has taken over, and wakes the followers. */
  end(): void {
    for (const cleanup of this.cleanups) cleanup();
    for (const owners of this.entered) owners.remove(this);
    this.followers?.wake();
  }

  private tryEnter({ key, name }: NamedKey, hold: HeldLock): boolean {
    const { caller, options } = this;
    const holders = caller.holdersOf(key);
    const [holder] = holders;
    const order = this.orderOf(key, hold, holder);
    if (order === 'none') return true;
    const owners = LockOwners.of(hold);
    owners.addCalls(holders);
    if (owners.excludes(holder, caller.boundaries)) {
      if (order === 'serial') return false;
      this.context.warnings.overlap(name, options);
    }
    owners.add(this, holders);
    this.entered.add(owners);
    if (holder) this.parents.add(holder);
    return true;
  }

  /** How the call treats other owners: it waits for them, overlaps them with a warning, or is compatible with them. */
  private orderOf(key: string, { mode }: HeldLock, holder: Scope | undefined): 'serial' | 'warn' | 'none' {
    const { caller, options } = this;
    if (mode === 'shared') return 'none';
    if (!holder || caller.hasBoundaryInside(holder, key)) return 'serial';
    // Calls that share a permit would exceed the semaphore's limit.
    if (mode === 'permits' && !this.context.settings.strict) return 'none';
    if (options.reentrant === 'serial') return 'serial';
    if (options.mode !== 'exclusive') return 'none';
    return holder.serial ? 'serial' : 'warn';
  }

  private async awaitTurn(named: NamedKey, hold: HeldLock): Promise<HeldLock | AcquireFailure | undefined> {
    const owners = LockOwners.of(hold);
    const poll: Poll = () => {
      if (this.caller.sharedHold(named.key) !== hold) return 'leave';
      return this.tryEnter(named, hold) ? 'enter' : 'stay';
    };
    if (!(await this.wait(owners.waiters, poll))) return this.failure(named);
    if (this.entered.has(owners) && hold.state !== 'released')
      return this.context.acquirer.held.share(hold, this.options);
    return this.share(named);
  }

  /** Finds a call with the same boundaries that has asked the server for the key, and that will pass it to one of them. */
  private findLeader(key: string): Attempt | undefined {
    const { boundaries } = this.caller;
    if (this.options.mode !== 'exclusive') return undefined;
    for (const boundary of boundaries) {
      const [first] = this.context.atServer.get(boundary)?.get(key) ?? [];
      if (first?.options.mode !== 'exclusive' || !first.caller.retainers.includes(boundary)) continue;
      // A leader with other boundaries, such as a listener, may be waiting for the end of this caller's.
      const others = first.caller.boundaries;
      if (others.length === boundaries.length && others.every((one) => boundaries.includes(one)))
        return first;
    }
    return undefined;
  }

  private async follow(named: NamedKey, leader: Attempt): Promise<HeldLock | AcquireFailure | undefined> {
    const isWoken = await this.wait((leader.followers ??= new WaitList()), () => 'leave');
    return isWoken ? this.share(named) : this.failure(named);
  }

  private claim(named: NamedKey): void {
    this.claimed.push(named);
    const { key } = named;
    const { atServer } = this.context;
    for (const boundary of this.caller.possibleBoundaries) {
      const byKey = atServer.get(boundary) ?? new Map<string, Set<Attempt>>();
      const attempts = byKey.get(key) ?? new Set<Attempt>();
      atServer.set(boundary, byKey.set(key, attempts.add(this)));
      this.cleanups.push(() => attempts.delete(this) && attempts.size === 0 && byKey.delete(key));
    }
  }

  private wait(list: WaitList, poll: Poll): Promise<boolean> {
    const { clock } = this.context.settings;
    return list.wait(poll, clock, remainingWaitMs(clock, this.startMs, this.options), this.signal);
  }

  private failure({ name }: NamedKey): AcquireFailure {
    const { signal } = this;
    const verdict: AcquireFailure['verdict'] = signal.aborted
      ? { kind: 'aborted', reason: signal.reason as unknown }
      : { kind: 'busy', busy: {} };
    return { name, waitedMs: this.context.settings.clock.now() - this.startMs, verdict, heldLocally: true };
  }
}
