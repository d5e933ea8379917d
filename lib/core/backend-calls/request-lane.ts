/** Queues the requests that neither acquire nor release a lock. */
import { errorMessage, LockUnavailableError } from '../../common/errors/errors.js';
import { isSlowFailure } from '../../common/time/timeouts.js';
import { BackendError } from '../../spi/backend-error.js';
import { KeyLimiter, type KeyLimiterContext } from './key-limiter.js';
import type { Failure, Outcome } from './outcome.js';
import { notSent } from './request-backlog.js';

/** The share of the slots that one lane may occupy, so that its blocked table leaves a connection to other work. */
const SLOT_SHARE = 0.9;
/** On a small pool, a lane also leaves this many slots: one to locks, and one to the other features. */
const SPARE_SLOTS = 2;
/** These have one request in flight per queue, and need every slot for the throughput of many queues. */
const FULL_WIDTH_LANES: ReadonlySet<LaneName> = new Set(['pushes', 'receives']);
/** Servers recognize a repeated request for a minute, of which retries take up to 40 s. */
const MAX_RESEND_WAIT_MS = 15_000;

/** Each lane has a backlog of its own, and the lanes take turns. */
export type LaneName =
  | 'adoptions'
  | 'barriers'
  | 'counters'
  | 'inspection'
  | 'job reads'
  | 'job writes'
  | 'latches'
  | 'markers'
  | 'pushes'
  | 'queue admin'
  | 'receives'
  | 'signal claims'
  | 'signal withdrawals'
  | 'signals'
  | 'stored jobs';

/** Where a request waits for a slot. */
export interface LaneRoute {
  readonly lane: LaneName;
  /** Selects the server in a cluster, as the key of a lock does. Default: the service's prefix. */
  readonly key?: string;
  /** Requests that their store combines into one have the same group, and share a slot. */
  readonly group?: string | undefined;
  /** Whether the server must recognize it as a repetition, which limits its time in the queue. */
  readonly isResend?: boolean;
  /** Whether it is a later step of a call that began before the shutdown, which therefore still accepts it. */
  readonly isFollowUp?: boolean;
}

/** `unqueued` is for heartbeats and other operations of which a process has a fixed number in flight. */
export type Route = LaneRoute | 'unqueued';

/** Sends a request with its timeout. Never rejects, and never waits for another queued request. */
export type Send<T> = () => Promise<Outcome<T>>;

/** The requests in flight that use one slot. */
interface Slot {
  readonly group: string | undefined;
  inFlight: number;
}

interface WaitingRequest {
  start(slot: Slot): void;
  reject(failure: Failure): void;
}

/**
 * Sends the requests of one feature in FIFO order. A request stays queued for as long as those ahead of it complete. If
 * they stall, it fails after `callTimeout`, and is never sent.
 */
export class RequestLane {
  private readonly limiter: KeyLimiter;
  private readonly slotsByGroup = new Map<string | undefined, Slot>();
  /** The requests of a group take one place in the backlog. */
  private readonly waitingByGroup = new Map<string | undefined, WaitingRequest[]>();
  /** How much more of the slots' recent time went to successes than to failures. */
  private creditMs = 0;
  private readonly idleListeners: (() => void)[] = [];

  constructor(
    name: LaneName,
    private readonly context: Pick<KeyLimiterContext, 'clock' | 'calls' | 'server' | 'onCongestion'>,
  ) {
    const onIdle = (): void => {
      while (this.idleListeners.length > 0) this.idleListeners.pop()?.();
    };
    this.limiter = new KeyLimiter(
      { ...context, batching: undefined, onIdle },
      slotShareOf(name, context.server.capacity),
      'of this kind',
    );
  }

  /** See {@link KeyLimiter.waiting}. */
  get waiting(): number {
    return this.limiter.waiting;
  }

  /** Never rejects. */
  outcome<T>({ group, isResend }: LaneRoute, send: Send<T>): Promise<Outcome<T>> {
    const { clock, server } = this.context;
    const shared = this.slotsByGroup.get(group);
    // While others wait, it takes its turn, because a busy group would never free its slot.
    if (shared && this.waiting + server.waiting === 0) return this.sendIn(shared, send);
    const sinceMs = clock.now();
    return new Promise((resolve) => {
      const start = (slot: Slot): void => {
        const isLate = isResend && clock.now() - sinceMs > MAX_RESEND_WAIT_MS;
        resolve(this.sendIn(slot, isLate ? refuseLateResend : send));
      };
      const request = { start, reject: resolve };
      const waiting = this.waitingByGroup.get(group);
      if (waiting) waiting.push(request);
      else this.enter(group, [request], sinceMs);
    });
  }

  /** Resolves when nothing is queued or in flight; undefined if nothing is now. */
  flush(): Promise<void> | undefined {
    if (this.limiter.isIdle) return undefined;
    return new Promise((resolve) => {
      this.idleListeners.push(resolve);
    });
  }

  /** Fails all queued requests. */
  reject(failure: Failure): void {
    this.limiter.reject(failure);
  }

  private enter(group: string | undefined, requests: WaitingRequest[], nowMs: number): void {
    const dispatch = (): void => {
      this.waitingByGroup.delete(group);
      const shared = this.slotsByGroup.get(group);
      const slot = shared ?? { group, inFlight: 0 };
      if (group !== undefined) this.slotsByGroup.set(group, slot);
      for (const request of requests) request.start(slot);
      // One slow name must not take a second slot.
      if (shared) this.limiter.leave(undefined);
    };
    const reject = ({ error }: Failure): void => {
      this.waitingByGroup.delete(group);
      const failure = unavailable(error.message);
      for (const request of requests) request.reject(failure);
    };
    if (group !== undefined) this.waitingByGroup.set(group, requests);
    this.limiter.enter({ dispatch, reject }, false, nowMs);
  }

  private async sendIn<T>(slot: Slot, send: Send<T>): Promise<Outcome<T>> {
    const { clock } = this.context;
    const sentAtMs = clock.now();
    slot.inFlight++;
    const outcome = await send();
    if (--slot.inFlight > 0) return outcome;
    this.slotsByGroup.delete(slot.group);
    this.shedIfStalled(outcome, clock.now() - sentAtMs);
    this.limiter.leave(outcome);
    return outcome;
  }

  /**
   * Times out the backlog while failures take most of the slots' time. The limiter alone would take each read for
   * progress, although the writes between the reads are blocked.
   */
  private shedIfStalled(outcome: Outcome<unknown>, elapsedMs: number): void {
    const { clock, calls, server } = this.context;
    const creditMs = this.creditMs + (outcome.ok ? elapsedMs : -elapsedMs);
    this.creditMs = Math.max(0, Math.min(creditMs, (server.capacity * calls.limitMs) / 2));
    if (outcome.ok || creditMs >= 0 || !isSlowFailure(elapsedMs, calls.limitMs)) return;
    const failure = notSent(`the requests ahead of it failed: ${outcome.error.message}`);
    this.limiter.reject(failure, clock.now() - calls.limitMs);
  }
}

function slotShareOf(lane: LaneName, capacity: number): number {
  if (FULL_WIDTH_LANES.has(lane)) return 1;
  // The limiter rounds down, so half a slot guards against a rounding error.
  return Math.min(SLOT_SHARE, 1 - (SPARE_SLOTS - 0.5) / capacity);
}

/** The error of a call that has waited in a feature's own queue, behind one that failed with `error`. */
export function notSentAfter(error: unknown): LockUnavailableError {
  const message = `The request was not sent, because one ahead of it failed. ${errorMessage(error)}`;
  return new LockUnavailableError(message, { cause: unavailable(message).error });
}

async function refuseLateResend(): Promise<Failure> {
  return unavailable(`it was not sent again, because it was queued for over ${MAX_RESEND_WAIT_MS} ms`);
}

/** Its code tells callers that the request itself was not at fault. */
function unavailable(message: string): Failure {
  const error = new BackendError(message, 'denied', { code: 'BACKEND_UNREACHABLE' });
  return { ok: false, certainty: 'denied', error };
}
