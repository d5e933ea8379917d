/** In-process FIFO wait queues, one per key. */
import type { Busy, Claim, LockMode } from '../../spi/lock-backend.js';
import type { HandoffOffer } from '../lease/handoff-window.js';
import type { Failure } from '../outcome.js';
import { WaiterList } from './waiter-list.js';

/**
 * While this process holds the key, the next local waiter delays its claim by this long. Most holders finish sooner;
 * the claim is then pipelined after the release and granted in one round trip, without a busy response.
 */
const FOLLOW_UP_MS = 1;

/** A waiter, as its local wait queue sees it. */
export interface LocalWaiter {
  readonly mode: LockMode;
  /** True once the server has reported the key as busy. */
  readonly isBlocked: boolean;
  /** The blocking holder according to the last response. */
  readonly busy: Busy | undefined;
  readonly failure: Failure | undefined;
  /** Makes it the head, which may contact the server after `delayMs`. */
  becomeHead(delayMs: number): void;
  /** Times out if its deadline has passed, even before its timer fires. Returns whether it had. */
  expireIfDue(): boolean;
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

  /** @internal Called when a queue has no holders or waiters left. */
  onIdle(queue: LocalWaitQueue): void {
    if (this.idle[this.lastAt] === queue) return;
    this.lastAt = (this.lastAt + 1) % MAX_IDLE_QUEUES;
    const oldest = this.idle[this.lastAt];
    this.idle[this.lastAt] = queue;
    if (oldest?.isIdle && this.byKey.get(oldest.key) === oldest) this.byKey.delete(oldest.key);
  }
}

/**
 * Orders the callers of one key in one process, FIFO. Only the head waits on the server, so ten thousand local waiters
 * are one entry there.
 */
export class LocalWaitQueue {
  private head: LocalWaiter | undefined;
  /** Created on demand: most keys are uncontended. */
  private followers: WaiterList<LocalWaiter> | undefined;
  /** Pending acquisitions of this key, including those that bypass the queue. */
  private pending = 0;
  private held = 0;
  /** The owner ID of the local exclusive holder. */
  private holder: string | undefined;
  private lastStatus = NO_STATUS;

  constructor(
    readonly key: string,
    private readonly registry: LocalWaitQueues,
  ) {}

  /** How many callers wait in this process. */
  get size(): number {
    return (this.head ? 1 : 0) + (this.followers?.size ?? 0);
  }

  get isAwaited(): boolean {
    return this.head !== undefined;
  }

  /** Whether this process has the key. */
  get isHeld(): boolean {
    return this.held > 0;
  }

  get isIdle(): boolean {
    return this.pending === 0 && this.held === 0;
  }

  /**
   * Whether a claim may be sent concurrently with the head's. Compatible claims need no ordering until one has to wait.
   */
  allowsBypass(mode: LockMode): boolean {
    const { head } = this;
    return head !== undefined && mode !== 'exclusive' && head.mode === mode && !head.isBlocked;
  }

  /**
   * Explains the wait to waiters without a response of their own: the head's status, the local holder or the previous
   * head's status.
   */
  get status(): WaitStatus {
    if (this.head?.busy || this.head?.failure) return this.head;
    const { holder } = this;
    return this.held > 0 && holder ? { busy: { holder }, failure: undefined } : this.lastStatus;
  }

  enter(): void {
    this.pending++;
  }

  /** Returns true if the waiter is the head. Otherwise its `becomeHead` is called later. */
  join(waiter: LocalWaiter): boolean {
    if (this.head) {
      if ((this.followers ??= new WaiterList()).add(waiter)) this.registry.onContention(this.key, this.size);
      return false;
    }
    this.head = waiter;
    return true;
  }

  /** Call exactly once for each `enter`. */
  leave(waiter: LocalWaiter): void {
    this.pending--;
    if (this.head === waiter) this.advance(this.status);
    else this.followers?.delete(waiter);
    this.resetIfIdle();
  }

  /** Records another local holder. */
  granted({ mode, owner }: Claim): void {
    this.held++;
    this.holder = mode === 'exclusive' ? owner : undefined;
    this.lastStatus = NO_STATUS;
  }

  /** Records a local release or loss, and wakes the head without a server notification. */
  freed(): void {
    this.held--;
    this.head?.onLocalRelease();
    this.resetIfIdle();
  }

  /** Hands the lock to the head without the server. Returns false if it cannot accept. */
  passOn(offer: HandoffOffer): boolean {
    if (!this.head?.acceptHandoff(offer)) return false;
    this.held--;
    return true;
  }

  private advance(status: WaitStatus): void {
    this.lastStatus = this.held > 0 ? NO_STATUS : status;
    this.head = undefined;
    for (let next = this.followers?.next(); next; next = this.followers?.next()) {
      // Otherwise a burst of expired waiters would each send one more claim, serially.
      if (next.expireIfDue()) continue;
      this.followers?.delete(next);
      this.head = next;
      next.becomeHead(this.held > 0 && next.mode === 'exclusive' ? FOLLOW_UP_MS : 0);
      return;
    }
  }

  private resetIfIdle(): void {
    if (!this.isIdle) return;
    this.lastStatus = NO_STATUS;
    this.followers = undefined;
    this.registry.onIdle(this);
  }
}
