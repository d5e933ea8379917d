import type { Clock } from '../../common/clock.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import type { Calls } from '../outcome.js';
import type { Hold } from './hold.js';
import { Legacy, type Turns } from './turns.js';

/**
 * Passes keys on from one caller of this process to the next without the server, for as long as `turns` says. Whoever is
 * told of a doubt, or owes the server anything, gives the key back.
 */
export class Succession {
  /** Rises with each doubt, because a lock that is being passed on is nobody's whom a doubt could reach. */
  private doubts = 0;

  constructor(
    private readonly backend: Pick<LockBackend, 'reserve'>,
    private readonly clock: Clock,
    private readonly calls: Calls,
  ) {}

  doubt(): void {
    this.doubts++;
  }

  /**
   * @param passed somebody else has it from here on
   * @param otherwise it has to go back to the server
   */
  pass(hold: Hold, passed: () => void, otherwise: () => void): void {
    const { turns } = hold;
    if (!turns || !this.mayPass(hold, turns)) return otherwise();
    const legacy = new Legacy(hold, turns, passed);
    const count = turns.hasFence ? 0 : turns.want();
    if (count === 0) {
      if (!turns.hasFence || !hold.passOn(legacy)) otherwise();
      return;
    }
    void this.reserve(hold, turns, count).then((isReserved) => {
      if (!isReserved || !this.mayPass(hold, turns) || !hold.passOn(legacy)) otherwise();
    });
  }

  private mayPass(hold: Hold, { endsAtMs }: Turns): boolean {
    const nowMs = this.clock.now();
    return hold.isAwaited && hold.isWhole && nowMs < endsAtMs && nowMs < hold.renewAtMs;
  }

  /** Whether the server says that the lock is still ours, and has kept fences for it. */
  private async reserve(hold: Hold, turns: Turns, count: number): Promise<boolean> {
    const { doubts } = this;
    // an answer that comes later is of no use, and others wait for the key
    const limitMs = Math.min(turns.endsAtMs - this.clock.now(), this.calls.limitMs);
    const outcome = await this.calls.outcome(async () => this.backend.reserve?.(hold.grant, count), limitMs);
    if (!outcome.ok || typeof outcome.value !== 'bigint' || doubts !== this.doubts) return false;
    turns.keep(outcome.value, count);
    return true;
  }
}
