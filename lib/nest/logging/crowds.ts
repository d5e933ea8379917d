import type { LockEvent } from '../../core/events.js';
import type { Clock } from '../../common/clock.js';
import { quote } from '../../common/errors.js';
import type { LogLines } from './log-lines.js';
import { Paced } from './paced.js';

type Crowd = Extract<LockEvent, { type: 'crowded' | 'congested' }>;

/** Crowds come all at once: only after that it is known how many they are. */
const SOON_MS = 1_000;
const PAUSE_MS = 30_000;

/** Tells where many wait in this process: how many they have become, and not each step on the way there. */
export class Crowds {
  /** The latest word of each, by the key that they wait for; '' are those who wait for their turn at a server. */
  private readonly untold = new Map<string, Crowd>();
  private readonly paced: Paced;

  constructor(
    clock: Clock,
    private readonly logger: Pick<LogLines, 'warn'>,
  ) {
    this.paced = new Paced(clock, SOON_MS, PAUSE_MS, () => this.write());
  }

  add(crowd: Crowd): void {
    this.untold.set(crowd.type === 'crowded' ? crowd.key : '', crowd);
    this.paced.due();
  }

  close(): void {
    this.paced.tell();
  }

  private write(): void {
    for (const crowd of this.untold.values()) this.logger.warn(textOf(crowd));
    this.untold.clear();
  }
}

function textOf(crowd: Crowd): string {
  if (crowd.type === 'crowded')
    return `${crowd.waiting} callers in this process are waiting for the lock ${quote(crowd.key)}. If contention keeps growing, shorten the critical section or use finer-grained keys.`;
  return `${crowd.waiting} requests are queued in this process for the lock server, which accepts ${crowd.room} at a time. Held locks are unaffected, but callers are delayed: reduce concurrency or, on a database, increase the pool size.`;
}
