import type { Clock, Timer } from '../../../common/time/clock.js';
import { noResponse, setResponseTimer } from '../../../common/time/timeouts.js';
import { AbandonedSessions, type AbandonedSession, type SessionCheck } from './abandoned-sessions.js';
import { StalledLogins } from './stalled-logins.js';

/** How often one more connection is tried while the server is at its limit. */
const PROBE_INTERVAL_MS = 1_000;
/** An owned pool opens this many connections on demand. */
const BASE_CONNECTIONS = 2;
/**
 * It opens more each time that requests have waited this long, because an open one is usually free sooner than a login.
 * The steps double, from 2 to 3, 4, 6 and 10, so that a burst on a distant server does not time out.
 */
const GROWTH_INTERVAL_MS = 50;

/** Each follows the name of the server. */
const WARNINGS = {
  refused:
    'refuses more connections, so requests share the open ones. Raise its connection limit, or reduce the pool sizes.',
  blocked:
    'is still running statements that have timed out, so no more are sent until they end. Look for a backup, a table lock, a full disk or a missing synchronous standby.',
};

/**
 * The purpose of a checkout.
 *
 * - `lock`: a request on the lock tables.
 * - `renewal`: goes first, and does not wait for the pool to grow.
 * - `sessionCheck`: the statement of {@link GatedPool.findRunning}. Like a renewal, and exempt from the session limit.
 * - `feature`: a statement on other tables. It leaves a connection and a session to the locks.
 */
export type Purpose = 'lock' | 'renewal' | 'sessionCheck' | 'feature';

/** The callbacks of one checkout, of which exactly one is called. */
export interface Checkout<Connection> {
  /** Call {@link ConnectionGate.leave} after returning the connection. */
  readonly onConnection: (connection: Connection) => void;
  readonly onFailure: (reason: unknown) => void;
  /** Default `lock`. */
  readonly purpose?: Purpose | undefined;
}

export interface GatedPool<Connection> {
  readonly size: number;
  /** Connections that are available beyond `size`. Default 0. */
  readonly spares?: number;
  /** A request that has waited this long for its turn fails. */
  readonly maxWaitMs: number;
  readonly findRunning: SessionCheck;
  /** Undefined for a user-supplied pool, whose connections are the application's to open and close. */
  readonly owned?: OwnedPool | undefined;
  checkOut(checkout: Checkout<Connection>): void;
  /** Whether a checkout needs no login. */
  hasIdle(): boolean;
  /** Whether the server refused a new connection because it has too many. */
  isAtLimit(reason: unknown): boolean;
  /** @param problem a sentence without its subject, the server */
  warn(problem: string): void;
}

export interface OwnedPool {
  /** Closes all idle connections but one. */
  closeIdleSurplus(): void;
}

interface Waiter<Connection> {
  readonly checkout: Checkout<Connection>;
  readonly timer: Timer;
}

/**
 * Decides when a request may ask the driver's pool for a connection. Requests wait here, because the driver would keep
 * them past their timeout and open a connection for each.
 *
 * - Connections in use and {@link AbandonedSessions} together stay within twice the pool's size.
 * - Features cannot use up either limit, so their blocked tables do not stop locks and renewals.
 * - An owned pool grows slowly, because all instances meet a tick together and share the server's connection limit.
 * - While logins time out, {@link StalledLogins} limits the new ones.
 * - While the server refuses new connections, requests share the open ones. A request fails only if it was refused while
 *   no other one was using a connection. An owned pool then returns its surplus to the server once it is idle.
 */
export class ConnectionGate<Connection> {
  /** Checkouts that are connecting or connected. */
  private active = 0;
  private activeFeatures = 0;
  private readonly maxActive: number;
  private readonly maxSessions: number;
  private readonly waiting: Waiter<Connection>[] = [];
  private readonly abandoned: AbandonedSessions;
  private readonly logins: StalledLogins;
  private loginTimer: Timer | undefined;
  private growthTimer: Timer | undefined;
  /** True while the growth timer admits a request. */
  private mayGrow = false;
  /** The number of connections that the server accepts. */
  private limit = Infinity;
  private probeAtMs = 0;
  private wasRefused = false;
  private refusal: unknown;
  private shouldShrink = false;
  private readonly reported = new Set<keyof typeof WARNINGS>();

  constructor(
    private readonly clock: Clock,
    private readonly pool: GatedPool<Connection>,
  ) {
    this.maxActive = pool.size + (pool.spares ?? 0);
    this.maxSessions = Math.max(2 * pool.size, this.maxActive);
    this.abandoned = new AbandonedSessions(clock, this.maxSessions, pool.findRunning, () => this.onChecked());
    this.logins = new StalledLogins(clock, pool.size);
  }

  enter(checkout: Checkout<Connection>): void {
    if (this.waiting.length === 0 && this.mayCheckOut(checkout)) return this.checkOut(checkout);
    this.enqueue(checkout, isUrgent(checkout));
    this.serveWaiters();
  }

  /**
   * @param abandoned the connection's session, if it was closed with a statement unanswered
   * @param purpose that of the checkout
   */
  leave(abandoned?: AbandonedSession, purpose?: Purpose): void {
    if (abandoned) this.abandoned.add(abandoned);
    this.active--;
    if (purpose === 'feature') this.activeFeatures--;
    this.serveWaiters();
    if (this.shouldShrink && this.active === 0) this.shrink();
  }

  /** Fails the waiting requests, and clears the timers. */
  close(): void {
    this.abandoned.close();
    this.loginTimer?.clear();
    this.growthTimer?.clear();
    this.shouldShrink = false;
    for (const { checkout, timer } of this.waiting.splice(0)) {
      timer.clear();
      checkout.onFailure(new Error('the backend has stopped'));
    }
  }

  private enqueue(checkout: Checkout<Connection>, isFirst = false): void {
    const { waiting } = this;
    const { maxWaitMs } = this.pool;
    const onTimeout = (): void => {
      waiting.splice(waiting.indexOf(waiter), 1);
      checkout.onFailure(this.limit === Infinity ? noResponse(maxWaitMs) : this.refusal);
      this.serveWaiters();
    };
    const waiter = { checkout, timer: setResponseTimer(this.clock, onTimeout, maxWaitMs) };
    if (isFirst) waiting.unshift(waiter);
    else waiting.push(waiter);
  }

  private serveWaiters(): void {
    for (let next = this.takeNext(); next; next = this.takeNext()) {
      next.timer.clear();
      this.checkOut(next.checkout);
    }
  }

  /**
   * Removes the first waiter that may proceed. It passes only those that a limit on their purpose holds back, except
   * that a new connection goes to locks before features.
   */
  private takeNext(): Waiter<Connection> | undefined {
    const { waiting, mayGrow } = this;
    const lockAt = mayGrow ? waiting.findIndex(({ checkout }) => checkout.purpose !== 'feature') : -1;
    const fromAt = Math.max(0, lockAt);
    const at = waiting.findIndex(({ checkout }, nth) => nth >= fromAt && this.mayCheckOut(checkout));
    return at < 0 ? undefined : waiting.splice(at, 1)[0];
  }

  private mayCheckOut(checkout: Checkout<Connection>): boolean {
    if (this.limit !== Infinity) this.raiseLimit();
    if (!this.hasRoomFor(checkout)) return false;
    if (!this.mayGrow && this.needsGrowth() && !isUrgent(checkout)) {
      this.growthTimer ??= setResponseTimer(this.clock, this.grow, GROWTH_INTERVAL_MS, true);
      return false;
    }
    return !this.needsStalledLogin() || this.mayLogIn();
  }

  private hasRoomFor({ purpose }: Checkout<Connection>): boolean {
    const maxActive = Math.min(this.maxActive, this.limit);
    if (this.active >= maxActive) return false;
    if (purpose === 'sessionCheck') return true;
    const sessions = this.active + this.abandoned.count;
    if (purpose !== 'feature') return sessions < this.maxSessions;
    // With a single connection, one slow statement would delay all features.
    return sessions < this.maxFeatureSessions && this.activeFeatures < Math.max(2, maxActive - 1);
  }

  private get maxFeatureSessions(): number {
    return this.maxSessions - 1;
  }

  private needsGrowth(): boolean {
    return this.pool.owned !== undefined && this.active >= BASE_CONNECTIONS && !this.pool.hasIdle();
  }

  /** The timer outlives an empty queue, because a steady load that needs one more connection empties it all the time. */
  private readonly grow = (): void => {
    this.growthTimer = undefined;
    for (let count = Math.max(1, this.active - BASE_CONNECTIONS); count > 0; count--) {
      this.mayGrow = true;
      const next = this.takeNext();
      this.mayGrow = false;
      if (!next) return;
      next.timer.clear();
      this.checkOut(next.checkout);
    }
    this.serveWaiters();
  };

  private shrink(): void {
    this.shouldShrink = false;
    this.pool.owned?.closeIdleSurplus();
  }

  private needsStalledLogin(): boolean {
    return this.logins.isStalled && !this.pool.hasIdle();
  }

  /** During a delay, also schedules the next admission. */
  private mayLogIn(): boolean {
    const delayMs = this.logins.delayMs(this.active);
    if (delayMs <= 0) return true;
    this.loginTimer?.clear();
    if (delayMs !== Infinity) this.loginTimer = this.clock.setTimer(() => this.serveWaiters(), delayMs, true);
    return false;
  }

  private checkOut(checkout: Checkout<Connection>): void {
    const { limit, logins } = this;
    const isAttempt = this.needsStalledLogin();
    if (isAttempt) logins.onAttempt();
    this.active++;
    if (checkout.purpose === 'feature') this.activeFeatures++;
    this.pool.checkOut({
      onConnection: (connection) => {
        if (isAttempt) logins.onAttemptEnded();
        if (this.wasRefused) this.report('refused');
        checkout.onConnection(connection);
        if (isAttempt) this.serveWaiters();
      },
      onFailure: (reason) => {
        if (isAttempt) logins.onAttemptEnded(reason);
        logins.onFailure(reason);
        const canShare = limit > 1 && this.pool.isAtLimit(reason);
        if (canShare) this.requeue(checkout, limit, reason);
        this.leave(undefined, checkout.purpose);
        if (!canShare) checkout.onFailure(reason);
      },
    });
  }

  /** Each retry runs under a lower limit, which bounds their number. */
  private requeue(checkout: Checkout<Connection>, triedLimit: number, refusal: unknown): void {
    this.refusal = refusal;
    this.limit = Math.max(1, Math.min(this.limit, triedLimit - 1, this.active - 1));
    this.wasRefused = true;
    this.shouldShrink = true;
    this.probeAtMs = this.clock.now() + PROBE_INTERVAL_MS;
    this.enqueue(checkout, true);
  }

  private raiseLimit(): void {
    const nowMs = this.clock.now();
    if (nowMs < this.probeAtMs) return;
    // A whole interval without a refusal lifts the limit.
    this.limit = this.wasRefused ? this.limit + 1 : Infinity;
    this.wasRefused = false;
    this.probeAtMs = nowMs + PROBE_INTERVAL_MS;
  }

  private onChecked(): void {
    const { count } = this.abandoned;
    if (count >= this.maxFeatureSessions) this.report('blocked');
    if (count === 0) this.reported.delete('blocked');
    this.serveWaiters();
  }

  private report(warning: keyof typeof WARNINGS): void {
    if (this.reported.has(warning)) return;
    this.reported.add(warning);
    this.pool.warn(WARNINGS[warning]);
  }
}

function isUrgent({ purpose }: Pick<Checkout<unknown>, 'purpose'>): boolean {
  return purpose === 'renewal' || purpose === 'sessionCheck';
}
