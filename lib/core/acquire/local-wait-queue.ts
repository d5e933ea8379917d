/** In-process FIFO wait queues, one per key. */
import type { Busy, Claim, LockMode } from '../../spi/lock-backend.js';
import type { HandoffOffer } from '../lease/handoff-window.js';
import type { Failure } from '../backend-calls/outcome.js';
import { AnnouncedReleases, type AnnouncedRelease } from './announced-releases.js';
import { WaiterList, type Entry } from './waiter-list.js';

/**
 * While this process holds the key, the next local waiter delays its claim by this long. Most holders finish sooner;
 * the claim is then pipelined after the release and granted in one round trip, without a busy response.
 */
const FOLLOW_UP_MS = 1;

/**
 * How many followers may claim concurrently with the head. Bounds the requests that a refusal wastes and the entries of
 * one process in the server's queue, and still fills the default request limit.
 */
const MAX_CONCURRENT_FOLLOWERS = 255;

/**
 * - `parked`: sends nothing.
 * - `probing`: sends one claim that leaves no server state if the key is busy.
 * - `claiming`: retries until it settles, with an entry in the server's wait queue.
 */
export type WaiterRole = 'parked' | 'probing' | 'claiming';

/** A waiter, as its local wait queue sees it. */
export interface LocalWaiter {
  readonly mode: LockMode;
  readonly options: Pick<Claim, 'take' | 'of'>;
  readonly call: { readonly failsFast?: boolean };
  readonly role: WaiterRole;
  /** Belongs to the list of followers. */
  listEntry: Entry<LocalWaiter> | undefined;
  /** True if it has an entry in the server's wait queue, or its last request failed. */
  readonly isBlocked: boolean;
  /** The blocking holder according to the last response. */
  readonly busy: Busy | undefined;
  readonly failure: Failure | undefined;
  /** Makes it the head, which may contact the server after `delayMs`. */
  becomeHead(delayMs: number): void;
  /** Lets it contact the server ahead of its turn, if it is parked. */
  unpark(role: Exclude<WaiterRole, 'parked'>): void;
  /** Parks it if its probe is unsent or its grant is withheld. */
  recall(): void;
  /** Settles with the grant that it received as a follower, if any. */
  acceptWithheldGrant(): void;
  /** Times out if its deadline has passed, even before its timer fires. Returns whether it has left the queue. */
  expireIfDue(): boolean;
  /** Called when a request of the head has failed. */
  onHeadFailure(failure: Failure): void;
  /** Called when this process releases the key. */
  onLocalRelease(): void;
  /** Offers it a lock that another local caller releases. Returns false if it must acquire on the server. */
  acceptHandoff(offer: HandoffOffer): boolean;
}

type WaitStatus = Pick<LocalWaiter, 'busy' | 'failure'>;

const NO_STATUS: WaitStatus = { busy: undefined, failure: undefined };

/** Idle queues are cached, because recent keys often recur. */
const MAX_IDLE_QUEUES = 64;

/** The local wait queues of one service, by key. */
export class LocalWaitQueues {
  /** @param onContention called each time the number of waiters for a contended key doubles */
  constructor(readonly onContention: (key: string, waiting: number) => void) {}

  /** @internal */
  readonly announced = new AnnouncedReleases();
  private readonly byKey = new Map<string, LocalWaitQueue>();
  /** Ring buffer of the most recently idle queues. A reused queue may appear more than once. */
  private readonly idle: LocalWaitQueue[] = [];
  private lastAt = 0;

  /** The caller must call `enter` or `granted` synchronously, or the queue may be evicted. */
  of(key: string): LocalWaitQueue {
    let queue = this.byKey.get(key);
    if (!queue) {
      queue = new LocalWaitQueue(key, this);
      this.byKey.set(key, queue);
    }
    return queue;
  }

  /** Whether a new claim in this mode would have to wait for, or could overtake, another caller of this process. */
  isContended(key: string, mode: LockMode): boolean {
    const queue = this.byKey.get(key);
    return queue !== undefined && (mode === 'exclusive' ? !queue.isIdle : queue.isAwaited);
  }

  /** @internal Called when a queue has no holders or waiters left. */
  onIdle(queue: LocalWaitQueue): void {
    if (this.idle[this.lastAt] === queue) return;
    this.lastAt = (this.lastAt + 1) % MAX_IDLE_QUEUES;
    const oldest = this.idle[this.lastAt];
    this.idle[this.lastAt] = queue;
    if (oldest === queue || !oldest?.isIdle) return;
    if (this.byKey.get(oldest.key) === oldest) this.byKey.delete(oldest.key);
  }
}

/**
 * Orders the callers of one key in one process, FIFO. While the key is busy, only the head waits on the server, so ten
 * thousand local waiters are one entry there.
 *
 * Consecutive waiters that can hold the key together claim it concurrently, on arrival and after each grant:
 *
 * - Readers acquire in any order, since none can take another's place. Those that a grant unparks join the server's
 *   queue if they are refused. Otherwise a steady stream of writers would let only one reader pass per write.
 * - Permit claims can reach the server out of order, so a later one may get the last permit. A follower therefore
 *   withholds its grant until it is the head, and returns it if the head has to wait.
 */
export class LocalWaitQueue {
  private head: LocalWaiter | undefined;
  /** Created on demand: most keys are uncontended. */
  private followers: WaiterList<LocalWaiter> | undefined;
  /** Pending acquisitions of this key, including single attempts, which do not queue. */
  claimants = 0;
  /** The sum of `take` over the local holders. */
  private held = 0;
  /** The latest local grant. */
  private holder: Claim | undefined;
  /**
   * How many followers may probe for permits; unset until the first grant. The permits of other processes are unknown,
   * so each refusal halves it and each grant without a wait adds one. A saturated semaphore thus costs no probes.
   */
  private permitWindow: number | undefined;
  private lastStatus = NO_STATUS;
  /** Spares each failure a visit to all followers. */
  private mayHaveFailFastFollowers = false;

  constructor(
    readonly key: string,
    private readonly registry: LocalWaitQueues,
  ) {}

  /** How many callers wait in this process. */
  get size(): number {
    return (this.head ? 1 : 0) + (this.followers?.size ?? 0);
  }

  /** Whether a holder is the key's only user in this process. */
  isSoleUser({ take }: Claim): boolean {
    return this.claimants === 0 && this.held <= take;
  }

  get isAwaited(): boolean {
    return this.head !== undefined;
  }

  /** Whether this process has the key. */
  get isHeld(): boolean {
    return this.held > 0;
  }

  get isIdle(): boolean {
    return this.claimants === 0 && this.held === 0;
  }

  /** Whether the head has to wait, so that no follower may keep permits. */
  get isBlocked(): boolean {
    return this.head?.isBlocked === true;
  }

  /**
   * Explains the wait to waiters without a response of their own: the head's status, the local holder or the previous
   * head's status.
   */
  get status(): WaitStatus {
    const { head, holder } = this;
    if (head?.busy || head?.failure) return head;
    if (this.held === 0 || holder?.mode !== 'exclusive') return this.lastStatus;
    return { busy: { holder: holder.owner }, failure: undefined };
  }

  get headFailure(): Failure | undefined {
    return this.head?.failure;
  }

  isHead(waiter: LocalWaiter): boolean {
    return this.head === waiter;
  }

  enter(): void {
    this.claimants++;
  }

  /** Appends a waiter, and returns its role. A parked one is resumed by `becomeHead` or `unpark`. */
  join(waiter: LocalWaiter): WaiterRole {
    if (!this.head) {
      this.head = waiter;
      return 'claiming';
    }
    const followers = (this.followers ??= new WaiterList());
    const isContended = followers.add(waiter);
    if (waiter.call.failsFast) this.mayHaveFailFastFollowers = true;
    if (isContended) this.registry.onContention(this.key, this.size);
    if (this.isBlocked || followers.size > MAX_CONCURRENT_FOLLOWERS) return 'parked';
    const compatible = this.compatibleFollowers();
    const isNext = compatible.pop() === waiter && compatible.every(({ role }) => role !== 'parked');
    return isNext ? 'probing' : 'parked';
  }

  /** Call exactly once for each `enter`. */
  leave(waiter: LocalWaiter): void {
    this.claimants--;
    if (this.head === waiter) this.advance();
    else this.followers?.delete(waiter);
    this.resetIfIdle();
  }

  /** Call after a waiter has left and its caller has the result, so that callers resume in order. */
  proceed(previous: LocalWaiter, wasGranted: boolean): void {
    if (wasGranted && this.head) this.unparkFollowers(previous);
    this.head?.acceptWithheldGrant();
  }

  /** Records that the server refused a waiter, or that its request failed. */
  refused(waiter: LocalWaiter): void {
    if (waiter.role === 'probing') this.permitWindow &&= this.permitWindow >> 1;
    if (waiter !== this.head || waiter.mode === 'exclusive') return;
    const followers = this.followers?.takeWhile(MAX_CONCURRENT_FOLLOWERS, ({ mode }) => mode === waiter.mode);
    for (const follower of followers ?? []) follower.recall();
  }

  /** Lets the followers that do not wait through an outage leave. */
  failed(waiter: LocalWaiter, failure: Failure): void {
    if (waiter !== this.head || !this.mayHaveFailFastFollowers) return;
    this.mayHaveFailFastFollowers = false;
    for (const follower of this.followers?.takeWhile(Infinity, () => true) ?? [])
      follower.onHeadFailure(failure);
  }

  /** Records another local holder. */
  granted(claim: Claim): void {
    this.held += claim.take;
    this.holder = claim;
    this.lastStatus = NO_STATUS;
  }

  /** @internal Lets single attempts wait for a release that is about to begin. */
  announceRelease(release: AnnouncedRelease): void {
    this.registry.announced.add(this.key, release);
  }

  /** Records a local release or loss, and wakes the head without a server notification. */
  freed({ take }: Claim): void {
    this.held -= take;
    this.head?.onLocalRelease();
    this.resetIfIdle();
  }

  /** Hands the lock to the head without the server. Returns false if it cannot accept. */
  passOn(offer: HandoffOffer): boolean {
    if (!this.head?.acceptHandoff(offer)) return false;
    this.held--;
    return true;
  }

  private unparkFollowers({ mode, isBlocked }: LocalWaiter): void {
    if (mode === 'exclusive') return;
    const window = (this.permitWindow ?? Infinity) + (isBlocked ? 0 : 1);
    this.permitWindow = Math.min(window, MAX_CONCURRENT_FOLLOWERS);
    for (const follower of this.compatibleFollowers())
      follower.unpark(follower.mode === 'shared' ? 'claiming' : 'probing');
  }

  /** The leading followers that could hold the key together with the head and the local holders. */
  private compatibleFollowers(): LocalWaiter[] {
    const { head, followers, held } = this;
    if (!head || !followers || head.mode === 'exclusive') return [];
    if (held > 0 && this.holder?.mode !== head.mode) return [];
    if (head.mode === 'shared')
      return followers.takeWhile(MAX_CONCURRENT_FOLLOWERS, ({ mode }) => mode === 'shared');
    let taken = held + head.options.take;
    let limit = head.options.of;
    return followers.takeWhile(this.permitWindow ?? MAX_CONCURRENT_FOLLOWERS, ({ mode, options }) => {
      taken += options.take;
      limit = Math.min(limit, options.of);
      return mode === 'permits' && taken <= limit;
    });
  }

  private advance(): void {
    this.lastStatus = this.held > 0 ? NO_STATUS : this.status;
    this.head = undefined;
    for (let next = this.followers?.first; next; next = this.followers?.first) {
      // Otherwise a burst of expired waiters would each send one more claim, serially.
      if (next.expireIfDue()) continue;
      this.followers?.delete(next);
      this.head = next;
      next.becomeHead(this.held > 0 && next.mode === 'exclusive' ? FOLLOW_UP_MS : 0);
      return;
    }
    this.permitWindow = undefined;
  }

  private resetIfIdle(): void {
    if (!this.isIdle) return;
    this.lastStatus = NO_STATUS;
    this.followers = undefined;
    this.registry.onIdle(this);
  }
}
