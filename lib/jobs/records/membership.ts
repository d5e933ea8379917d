import type { Ledger } from './ledger.js';
import { REPLICA_TTL_MS } from './replica-state.js';

export const HEARTBEAT_MS = REPLICA_TTL_MS / 3;
/** One heartbeat of a healthy replica may be late. */
const MAX_SILENCE_MS = HEARTBEAT_MS * 1.5;

/** Sends this replica's heartbeats, and judges those of the others. Times are the server's. */
export class Membership {
  /** The time of the first heartbeat. */
  joinedMs: number | undefined;
  private beatMs = -Infinity;
  private connectedSinceMs = Infinity;
  private announced: string | undefined;

  constructor(
    private readonly ledger: Ledger,
    readonly replica: string,
    private readonly version: string | undefined,
  ) {}

  /** False after a start, an outage or a stall, until the others have had time to send their heartbeats. */
  get isSettled(): boolean {
    const { nowMs } = this.ledger;
    return nowMs - this.connectedSinceMs >= REPLICA_TTL_MS && nowMs - this.beatMs <= MAX_SILENCE_MS;
  }

  get nextBeatMs(): number {
    return this.beatMs + HEARTBEAT_MS;
  }

  /** Sends a heartbeat, and reads the changes to the logs of the `watched` jobs. */
  async beat(jobs: readonly string[], watched: readonly string[]): Promise<void> {
    const { ledger, replica, version, joinedMs } = this;
    const names = JSON.stringify(jobs);
    const isKnown = names === this.announced && ledger.replicas.knows(replica, version);
    const facts = !isKnown && {
      jobs: [...jobs].sort(),
      ...(version !== undefined && { version }),
      ...(joinedMs !== undefined && { sinceMs: joinedMs }),
    };
    await ledger.tell({ type: 'alive', replica, ...facts }, watched);
    this.announced = names;
    const { nowMs } = ledger;
    this.joinedMs ??= Math.floor(nowMs);
    if (nowMs - this.beatMs > MAX_SILENCE_MS) this.connectedSinceMs = nowMs;
    this.beatMs = nowMs;
  }

  mayBeLive(replica: string): boolean {
    return this.ledger.replicas.isLive(replica, this.judgedAtMs);
  }

  /** Whether this is the most recently started live replica with the job. */
  isNewest(job: string): boolean {
    return this.ledger.replicas.with(job, this.judgedAtMs).at(-1) === this.replica;
  }

  /** Until this replica is settled, every replica on record counts as live. */
  private get judgedAtMs(): number {
    return this.isSettled ? this.beatMs : 0;
  }
}
