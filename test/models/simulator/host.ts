import type { Clock, Timer } from '../../../lib/common/time/clock.js';
import type { Random } from './random.js';
import type { ScheduledEvent, VirtualTime } from './virtual-time.js';

/** Timers of Node fire a little late. */
const LATENESS_MS = 0.5;

class HostTimer implements Timer {
  event: ScheduledEvent | undefined;
  private over = false;

  /** @param dueMs by the host's monotonic clock */
  constructor(
    readonly dueMs: number,
    private readonly callback: () => void,
    private readonly timers: Set<HostTimer>,
  ) {
    timers.add(this);
  }

  clear(): void {
    this.over = true;
    if (this.event) this.event.isCancelled = true;
    this.timers.delete(this);
  }

  fire(): void {
    if (this.over) return;
    this.clear();
    this.callback();
  }

  get isOver(): boolean {
    return this.over;
  }
}

/**
 * The clock and event loop of one process, with slight drift. It can be paused, suspended (which stops its monotonic
 * clock) and killed. `now` matches `SystemClock`: monotonic time plus any gain of the wall clock.
 */
export class Host implements Clock {
  /** Called after each event, once its microtasks have run. */
  afterEvent: (() => void) | undefined;
  isDead = false;
  /** When its last pause or suspend ended, in simulation time. */
  resumedAtMs = -Infinity;
  resumesAtMs = -Infinity;
  /** When its clock last jumped ahead of its timers, after a suspend or a wall-clock correction. */
  jumpedAtMs = -Infinity;
  pausedMs = 0;
  private isPaused = false;
  private suspendedMs = 0;
  private jumpsMs = 0;
  private readonly timers = new Set<HostTimer>();
  private readonly lateTimers: HostTimer[] = [];
  private readonly lateMessages: (() => void)[] = [];

  constructor(
    readonly name: string,
    readonly time: VirtualTime,
    private readonly random: Random,
    readonly rate: number,
    private readonly originMs: number,
  ) {}

  now(): number {
    return this.originMs + this.time.nowMs * this.rate + this.jumpsMs;
  }

  /** Converts a past reading of `now()`. A clock jump since then makes the result too early. */
  simulationTimeOf(ms: number): number {
    return this.time.nowMs - (this.now() - ms) / this.rate;
  }

  get pendingTimers(): number {
    return this.timers.size;
  }

  get isAwake(): boolean {
    return !this.isDead && !this.isPaused;
  }

  /** Its running time, excluding pauses. */
  get awakeMs(): number {
    return this.time.nowMs - this.pausedMs;
  }

  setTimer(callback: () => void, delayMs: number): Timer {
    // As in Node: integer milliseconds, at least one.
    const dueMs = this.monotonicMs() + Math.max(1, Math.ceil(delayMs));
    const timer = new HostTimer(dueMs, callback, this.timers);
    this.arm(timer, this.random.next() * LATENESS_MS);
    return timer;
  }

  /** Delivers a message, after any pause. A dead host drops it. */
  receive(message: () => void): void {
    if (this.isDead) return;
    if (this.isPaused) this.lateMessages.push(message);
    else this.runEvent(message);
  }

  pause(forMs: number): void {
    if (this.isPaused || this.isDead) return;
    this.isPaused = true;
    this.resumesAtMs = this.time.nowMs + forMs;
    this.time.after(forMs, () => this.resume(forMs));
  }

  /** Pauses the host and its monotonic clock. */
  suspend(forMs: number): void {
    if (this.isPaused || this.isDead) return;
    this.pause(forMs);
    this.suspendedMs += forMs * this.rate;
    this.jumpedAtMs = this.time.nowMs + forMs;
  }

  /** The wall clock is set forward. */
  jumpClock(byMs: number): void {
    if (!this.isAwake) return;
    this.jumpsMs += byMs;
    this.jumpedAtMs = this.time.nowMs;
    this.runEvent(() => undefined);
  }

  kill(): void {
    this.isDead = true;
  }

  private monotonicMs(): number {
    return this.time.nowMs * this.rate - this.suspendedMs;
  }

  private arm(timer: HostTimer, lateMs: number): void {
    const leftMs = Math.max(0, timer.dueMs - this.monotonicMs());
    timer.event = this.time.after(leftMs / this.rate + lateMs, () => this.onDue(timer));
  }

  private onDue(timer: HostTimer): void {
    if (timer.isOver || this.isDead) return;
    if (this.isPaused) this.lateTimers.push(timer);
    else if (timer.dueMs > this.monotonicMs() + 1e-6) this.arm(timer, 0);
    else this.runEvent(() => timer.fire());
  }

  /** As in Node's event loop: due timers in order, then I/O. */
  private resume(forMs: number): void {
    this.isPaused = false;
    this.pausedMs += forMs;
    this.resumedAtMs = this.time.nowMs;
    const timers = this.lateTimers.splice(0).sort((one, other) => one.dueMs - other.dueMs);
    for (const timer of timers) this.time.after(0, () => this.onDue(timer));
    for (const message of this.lateMessages.splice(0)) this.time.after(0, () => this.receive(message));
  }

  private runEvent(action: () => void): void {
    action();
    if (this.afterEvent) this.time.whenSettled(this.afterEvent);
  }
}
