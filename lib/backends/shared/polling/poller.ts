/** Polls the database on behalf of waiters that receive no notifications. */
import type { Clock, Timer } from '../../../common/time/clock.js';
import type { Claim } from '../../../spi/lock-backend.js';
import type { Handoff } from '../notification-router.js';
import { setImmediate } from '../../../common/async/native-scheduling.js';
import { PolledQueue, type PollerState, type Waiter, type PolledEntry } from './polled-queue.js';
import type { WakeupListener, CurrentHolder, WakeupSource } from './wakeup-source.js';

/** On MySQL, the reply must fit into 65,536 characters, fencing tokens included. Further waiters go in the next poll. */
const MAX_ENTRIES = 1_000;
/** Queues due within this time join the current poll. */
const SOON_MS = 2;
/** The digit of a claim that may succeed now. */
const SHOULD_RETRY = 1;

export interface PolledServer {
  readonly clock: Clock;
  readonly wakeups?: WakeupSource | undefined;
  /** Returns a digit per claim: 1 if it should retry, 0 if it is first, otherwise the number ahead plus one, up to 9. */
  positions(claims: readonly Claim[]): Promise<string>;
}

/**
 * Polls for all local waiters in one read-only request, with at most one in flight. Short, moving queues are polled
 * most often, and jitter keeps processes out of step.
 */
export class Poller implements PollerState, WakeupListener {
  private readonly queues = new Map<string, PolledQueue>();
  private timer: Timer | undefined;
  private armedForMs = Infinity;
  private isPolling = false;
  private closed = false;
  /** A wake-up has arrived since the last poll. */
  private hasWakeup = false;
  /** The last available lock was announced by a wake-up. */
  private wasWoken = false;

  constructor(private readonly server: PolledServer) {
    if (server.wakeups) server.wakeups.listener = this;
  }

  get size(): number {
    return this.queues.size;
  }

  get isListening(): boolean {
    return this.server.wakeups?.isConnected === true;
  }

  get isWoken(): boolean {
    return this.wasWoken && this.isListening;
  }

  /** Notifies a sole waiter directly, which saves a round trip. Sleeping resumes when a claim next has to wait. */
  wake(holder?: CurrentHolder): void {
    if (this.closed) return;
    this.wasWoken = true;
    this.hasWakeup = true;
    const nowMs = this.server.clock.now();
    const [queue, another] = this.queues.values();
    const [entry, second] = queue?.candidates() ?? [];
    const isAlone = queue && entry && !another && !second;
    if (holder) this.deliverHandoff(holder);
    if (isAlone) return applyPosition(entry, queue, SHOULD_RETRY, nowMs);
    // Before polling, so that a release that the poll misses still wakes this process.
    this.resume();
    for (const each of this.queues.values()) each.dueAtMs = nowMs;
    if (this.isPolling) return;
    this.timer?.clear();
    void this.poll();
  }

  /** Notifies the waiter when its claim may succeed. */
  listen(claim: Claim, waiter: Waiter): void {
    const nowMs = this.server.clock.now();
    let queue = this.queues.get(claim.key);
    if (!queue) this.queues.set(claim.key, (queue = new PolledQueue(nowMs, this)));
    queue.enter(claim, waiter, nowMs);
    this.server.wakeups?.subscribe(claim);
    this.resumeFor(queue);
    this.arm(queue.dueAtMs);
  }

  /** Records that the claim was refused again. */
  refused({ key, owner }: Claim): void {
    const queue = this.queues.get(key);
    if (!queue) return;
    queue.refused(owner, this.server.clock.now());
    this.resumeFor(queue);
    this.arm(queue.dueAtMs);
  }

  forget({ key, owner }: Claim): void {
    const queue = this.queues.get(key);
    queue?.leave(owner);
    if (queue?.isEmpty) this.queues.delete(key);
    // Deferred so that the new holder runs first.
    if (queue && this.queues.size > 0) setImmediate(this.resume);
  }

  /** Polls at once after this process has released the key or left its queue. */
  freed(key: string): void {
    const queue = this.queues.get(key);
    if (!queue) return;
    queue.dueAtMs = this.server.clock.now();
    queue.moved(queue.dueAtMs);
    this.arm(queue.dueAtMs);
  }

  close(): void {
    this.closed = true;
    this.queues.clear();
    this.timer?.clear();
  }

  deliverHandoff({ key, owner, fence }: CurrentHolder): void {
    const queue = this.queues.get(key);
    const successor = queue?.find(owner);
    if (queue && successor) applyPosition(successor, queue, SHOULD_RETRY, this.server.clock.now(), { fence });
  }

  private readonly resume = (): boolean => this.server.wakeups?.resume() === true;

  /** Polls at once if wake-ups were paused, since a release may have been missed. */
  private resumeFor(queue: PolledQueue): void {
    if (this.resume()) queue.dueAtMs = this.server.clock.now();
  }

  private arm(dueAtMs: number): void {
    if (this.isPolling || this.closed || dueAtMs >= this.armedForMs) return;
    const { clock } = this.server;
    this.timer?.clear();
    this.timer = clock.setTimer(() => void this.poll(), Math.max(1, dueAtMs - clock.now()), true);
    this.armedForMs = dueAtMs;
  }

  private armForNext(): void {
    let dueAtMs = Infinity;
    for (const queue of this.queues.values()) dueAtMs = Math.min(dueAtMs, queue.dueAtMs);
    this.arm(dueAtMs);
  }

  /** Reads the positions of the waiters that are due, notifies those that should retry, and arms the next poll. */
  private async poll(): Promise<void> {
    this.armedForMs = Infinity;
    const due = this.takeDueEntries();
    // The waiters that were due have left.
    if (due.size === 0) return this.armForNext();
    const followsWakeup = this.hasWakeup;
    this.hasWakeup = false;

    this.isPolling = true;
    const positions = await this.fetchPositions([...due.keys()].map(({ claim }) => claim));
    this.isPolling = false;
    if (this.closed) return;

    const isAnyAvailable = positions.includes(String(SHOULD_RETRY));
    // The releaser sent no wake-up: it was a shared holder, has a supplied pool, or lacks the privilege.
    if (isAnyAvailable && !followsWakeup) this.wasWoken = false;
    updateQueues(due, positions, this.server.clock.now());
    this.armForNext();
  }

  /** Selects the entries of one poll. Their queues are no longer due until they are scheduled again. */
  private takeDueEntries(): Map<PolledEntry, PolledQueue> {
    const soonMs = this.server.clock.now() + SOON_MS;
    const due = new Map<PolledEntry, PolledQueue>();
    for (const queue of this.queues.values()) {
      if (queue.dueAtMs > soonMs || due.size >= MAX_ENTRIES) continue;
      for (const entry of queue.candidates().slice(0, MAX_ENTRIES - due.size)) due.set(entry, queue);
      queue.dueAtMs = Infinity;
    }
    return due;
  }

  /** Returns '' on failure; waiters then learn their state from heartbeats. */
  private async fetchPositions(claims: readonly Claim[]): Promise<string> {
    try {
      return await this.server.positions(claims);
    } catch {
      return '';
    }
  }
}

/** Applies a reply, which has one digit per polled entry, and schedules the next poll of each queue. */
function updateQueues(polled: ReadonlyMap<PolledEntry, PolledQueue>, positions: string, nowMs: number): void {
  [...polled].forEach(([entry, queue], nth) => {
    const digit = positions[nth];
    // The result is stale for a waiter that has since claimed again or left.
    if (digit !== undefined && queue.has(entry)) applyPosition(entry, queue, Number(digit), nowMs);
  });
  for (const queue of new Set(polled.values())) queue.scheduleNext(nowMs);
}

/** @param digit from {@link PolledServer.positions} */
function applyPosition(
  entry: PolledEntry,
  queue: PolledQueue,
  digit: number,
  nowMs: number,
  handoff?: Handoff,
): void {
  const ahead = Math.max(0, digit - 1);
  // 9 means nine or more.
  queue.updatePosition(entry, digit === 9 ? Math.max(ahead, entry.ahead) : ahead, nowMs);
  if (digit !== SHOULD_RETRY || entry.isNotified) return;
  entry.isNotified = true;
  entry.waiter.notify(handoff);
}
