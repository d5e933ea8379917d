import { FenceGuard } from 'nestjs-interlock';
import { Subject } from 'rxjs';

/** Seat storage shared by all replicas. */
export abstract class SeatStore {
  /** Returns the buyer of the seat, if it is sold. */
  abstract read(seatId: string, fence: bigint | undefined): Promise<string | undefined>;
  /** @throws StaleFenceError if the store has seen a newer fencing token for the seat */
  abstract write(seatId: string, buyer: string, fence: bigint | undefined): Promise<void>;
}

/** One read or write by a replica. */
export interface StoreAccess {
  readonly seatId: string;
  readonly operation: 'read' | 'write';
  readonly fence: bigint | undefined;
  /** False if the access was rejected for a stale fencing token. */
  readonly accepted: boolean;
  /** Whether the seat was sold by then. */
  readonly sold: boolean;
  readonly atMs: number;
}

/**
 * In-memory store that lives outside the replicas and records every access. Like a table without a unique
 * constraint, it allows duplicate sales, and it counts them. It rejects only stale fencing tokens.
 */
export class GuardedSeatStore extends SeatStore {
  readonly accesses: StoreAccess[] = [];
  readonly accesses$ = new Subject<StoreAccess>();
  private readonly guard = new FenceGuard();
  private readonly buyers = new Map<string, string[]>();

  async read(seatId: string, fence: bigint | undefined): Promise<string | undefined> {
    this.admit('read', seatId, fence);
    return this.buyers.get(seatId)?.at(0);
  }

  async write(seatId: string, buyer: string, fence: bigint | undefined): Promise<void> {
    this.admit('write', seatId, fence);
    this.buyers.set(seatId, [...(this.buyers.get(seatId) ?? []), buyer]);
  }

  timesSold(seatId: string): number {
    return this.buyers.get(seatId)?.length ?? 0;
  }

  /** Records the access and checks its fencing token. With `--no-lock` there is no token to check. */
  private admit(operation: StoreAccess['operation'], seatId: string, fence: bigint | undefined): void {
    const accepted = fence === undefined || this.guard.accepts(seatId, fence);
    const sold = operation === 'write' || this.timesSold(seatId) > 0;
    const access = { seatId, operation, fence, accepted, sold, atMs: performance.now() };
    this.accesses.push(access);
    this.accesses$.next(access);
    if (!accepted) this.guard.check(seatId, fence);
  }
}
