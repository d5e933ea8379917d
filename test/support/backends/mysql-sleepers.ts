import { mysql } from '../../../lib/backends/mysql/index.js';
import { SystemClock, type Timer } from '../../../lib/common/clock.js';
import type { Claim, LockBackend } from '../../../lib/spi/lock-backend.js';
import { MysqlTrial } from './mysql-trial.js';
import { until } from '../until.js';

/** Nobody asks by himself here: that is what timers in the background are for. They run when a test says so. */
export class WithoutQuestions extends SystemClock {
  private readonly held = new Map<Timer, { readonly callback: () => void; readonly atMs: number }>();
  private skippedMs = 0;

  override now(): number {
    return super.now() + this.skippedMs;
  }

  override setTimer(callback: () => void, delayMs: number, background = false): Timer {
    if (!background) return super.setTimer(callback, delayMs);
    const timer: Timer = { clear: () => void this.held.delete(timer) };
    this.held.set(timer, { callback, atMs: this.now() + delayMs });
    return timer;
  }

  /** So much time is over at once, and those run that are due. */
  skip(ms: number): void {
    this.skippedMs += ms;
    for (const [timer, { callback, atMs }] of new Map(this.held))
      if (atMs <= this.now() && this.held.delete(timer)) callback();
  }
}

/** Processes that wait for their turn by sleeping on the server. */
export class SleepersTrial extends MysqlTrial {
  private services = 0;
  private readonly quietOnes: LockBackend[] = [];

  /** Of a lock service of its own. */
  claimOf(service: string, given: Partial<Claim> = {}): Claim {
    return this.claim({ owner: `trial~${service}-${++this.services}`, queue: true, ...given });
  }

  /** A process that does not ask for its turn. */
  async quiet(clock = new WithoutQuestions(), backend = mysql(this.server.url)): Promise<LockBackend> {
    await backend.start({ clock, identity: 'trial', doubt: () => undefined, report: () => undefined });
    this.quietOnes.push(backend);
    return backend;
  }

  override async stopAll(): Promise<void> {
    await Promise.all(this.quietOnes.splice(0).map((backend) => backend.stop()));
    await super.stopAll();
  }

  async sleepers(): Promise<number[]> {
    const rows = await this.server.query(
      `SELECT id AS id FROM information_schema.processlist WHERE state = 'User lock' AND db = DATABASE()`,
    );
    return rows.map(({ id }) => Number(id));
  }

  /** Until so many sleep; those who wait show life meanwhile, as the core would. */
  asleep(many: number, ...waiting: readonly [LockBackend, Claim][]): Promise<void> {
    return until(async () => {
      for (const [backend, one] of waiting) await backend.stay?.([one]);
      return (await this.sleepers()).length === many;
    }, `${many} who sleep`);
  }
}
