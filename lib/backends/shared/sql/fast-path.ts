/** Decides when a lock request is worth trying as one conditional UPDATE instead of a stored routine. */
import type { Clock } from '../../../common/clock.js';
import type { Claim } from '../../../spi/lock-backend.js';
import type { LockRequest } from './sql-request.js';

/** A contended key skips the fast path for this long after a grant. */
const CONTENDED_MS = 1_000;
/** The key history is cleared when it reaches this size. */
const MAX_KEYS = 10_000;

export type FastVerb = LockRequest['verb'];

export interface FastPathSettings {
  /** Whether non-waiting claims qualify, which requires an UPDATE that does not wait for a held lock's row. */
  readonly allowsTry: boolean;
  /** Whether the UPDATE can release a key that has waiters. `send` then calls {@link FastPath.markContended}. */
  readonly releasesContended?: boolean;
  /** A lock held for longer probably has waiters, whose handoff should not take two statements. */
  readonly maxHoldMs: number;
  /** Runs the UPDATE. Returns the fencing token (any string for a release), or undefined if no row matched. */
  readonly send: (request: LockRequest, parameters: (string | number)[]) => Promise<string | undefined>;
}

/** This process's observations of a key that has a row. */
interface KeyHistory {
  /** When the fast path applies again; Infinity while the key is known to be contended. */
  eligibleAtMs: number;
  usedAtMs: number;
  /** The last exclusive owner that queued. */
  waiter: string | undefined;
}

/**
 * Handles uncontended exclusive locks with one UPDATE. If the row does not match, nothing has changed and the routine
 * decides, so the key history affects only speed. The server reads its clock before any wait for the row, which can
 * only make a key appear held for longer and a new lease end sooner.
 */
export class FastPath {
  private readonly keys = new Map<string, KeyHistory>();

  constructor(
    private readonly clock: Clock,
    private readonly settings: FastPathSettings,
  ) {}

  /** @param routine executes the request in the general case */
  async execute(request: LockRequest, routine: () => Promise<readonly string[]>): Promise<readonly string[]> {
    const { verb, claim } = request;
    if (this.isEligible(request)) {
      const fence = await this.settings.send(request, updateParameters(request));
      if (fence !== undefined) {
        this.historyOf(claim.key).usedAtMs = this.clock.now();
        return [verb === 'release' ? '1' : `${verb === 'pass' ? '1 ' : ''}g ${fence}`];
      }
      this.markContended(claim.key);
    }
    const rows = await routine();
    if (verb !== 'release') this.recordClaim(claim, rows[0]?.[verb === 'pass' ? 2 : 0] === 'g');
    return rows;
  }

  /** Whether the claim is the retry of an exclusive waiter. */
  isQueued({ key, owner }: Claim): boolean {
    return this.keys.get(key)?.waiter === owner;
  }

  isContended(key: string): boolean {
    const history = this.keys.get(key);
    return history !== undefined && this.clock.now() < history.eligibleAtMs;
  }

  markContended(key: string): void {
    this.historyOf(key).eligibleAtMs = Infinity;
  }

  /** A claim of an unknown key needs the routine, which can create its row. */
  isEligible(request: LockRequest): boolean {
    const { verb, claim } = request;
    const { allowsTry, releasesContended, maxHoldMs } = this.settings;
    if (claim.mode !== 'exclusive' || (verb === 'release' && request.lingerMs > 0)) return false;
    if (verb === 'release' && releasesContended) return true;
    const history = this.keys.get(claim.key);
    const nowMs = this.clock.now();
    if (!history || nowMs < history.eligibleAtMs) return false;
    return verb === 'claim' ? claim.queue || allowsTry : nowMs - history.usedAtMs <= maxHoldMs;
  }

  private recordClaim({ key, owner, mode, queue }: Claim, isGranted: boolean): void {
    const history = this.historyOf(key);
    const isExclusive = mode === 'exclusive';
    history.usedAtMs = this.clock.now();
    if (!isGranted && isExclusive && queue) history.waiter = owner;
    if (!isExclusive || !isGranted) history.eligibleAtMs = Infinity;
    else if (history.eligibleAtMs === Infinity) history.eligibleAtMs = history.usedAtMs + CONTENDED_MS;
  }

  private historyOf(key: string): KeyHistory {
    let history = this.keys.get(key);
    if (!history) {
      history = { eligibleAtMs: 0, usedAtMs: 0, waiter: undefined };
      if (this.keys.size >= MAX_KEYS) this.keys.clear();
      this.keys.set(key, history);
    }
    return history;
  }
}

function updateParameters(request: LockRequest): (string | number)[] {
  const { key, owner, ttlMs } = request.claim;
  if (request.verb === 'release') return [key, owner];
  const parameters = [owner, ttlMs * 1_000, (ttlMs + request.lockDelayMs) * 1_000, key];
  return request.verb === 'pass' ? [...parameters, request.from] : parameters;
}
