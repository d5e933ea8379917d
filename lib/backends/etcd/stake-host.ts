import type { Clock } from '../../common/clock.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import type { Entry } from './entry.js';
import type { Gate } from './gate.js';
import type { Leases } from './leases.js';
import type { Lines } from './lines.js';
import type { Lookouts } from './lookout.js';
import type { NamePool } from './name-pool.js';

/** What a stake needs of its backend. */
export interface StakeHost {
  readonly clock: Clock;
  readonly lines: Lines;
  readonly pool: NamePool;
  readonly leases: Leases;
  readonly gate: Gate;
  readonly lookouts: Lookouts;
  /** One more step of that claim, whatever became of this stake. */
  ask(claim: Claim): Promise<Grant | Place>;
  /** It has nothing on the servers any more. */
  forget(stake: object): void;
  /** It is due earlier than before. */
  dueAt(atMs: number): void;
  report(error: Error): void;
  /**
   * Who it is that one has to wait for, and until when at most; undefined when somebody has gone, and the line has to be read
   * again.
   *
   * @param at the place of whoever waits
   * @param count how many are in the line, where it was abridged
   */
  inTheWay(line: readonly Entry[], at: number, count?: number): Promise<Busy | undefined>;
}
