import type { LockEvent } from '../../core/events.js';
import type { Clock } from '../../common/clock.js';
import { quote } from '../../common/errors.js';
import type { LogLines } from './log-lines.js';
import { Paced } from './paced.js';

type Loss = Extract<LockEvent, { type: 'lost' }>;

/** A server that goes away takes many locks with it, though their leases do not end in the same moment. */
const PAUSE_MS = 5_000;
/** So many are named in one line: some collectors of logs cut long ones. */
const MOST_NAMED = 50;

/** Tells which locks were lost: the first at once, and those that follow it together. */
export class Losses {
  /** Those that are still to be told, by why. */
  private readonly untold = new Map<string, Loss[]>();
  private readonly paced: Paced;

  constructor(
    clock: Clock,
    private readonly logger: Pick<LogLines, 'warn'>,
  ) {
    this.paced = new Paced(clock, 0, PAUSE_MS, () => this.write());
  }

  add(loss: Loss): void {
    const why = whyLost(loss);
    const others = this.untold.get(why);
    if (others) others.push(loss);
    else this.untold.set(why, [loss]);
    this.paced.due();
  }

  close(): void {
    this.paced.tell();
  }

  private write(): void {
    for (const [why, losses] of this.untold)
      for (let at = 0; at < losses.length; at += MOST_NAMED)
        this.tellOf(losses.slice(at, at + MOST_NAMED), why);
    this.untold.clear();
  }

  private tellOf(losses: readonly Loss[], why: string): void {
    const names = losses.map(({ key, fence }) => `${quote(key)} (fence ${fence})`);
    this.logger.warn(
      names.length === 1
        ? `The lock ${names[0]} was lost: ${why}`
        : `${names.length} locks were lost: ${why} They are ${names.join(', ')}.`,
    );
  }
}

function whyLost({ reason, blockedMs }: Loss): string {
  if (blockedMs === undefined) return `${reason}.`;
  return `the event loop was blocked for ${Math.round(blockedMs)} ms, longer than the lease. Move long computations into a worker thread, or increase ttl.`;
}
