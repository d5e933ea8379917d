/** Decides when a lock request is worth trying as one conditional UPDATE instead of a stored routine. */
import type { Clock } from '../../../common/time/clock.js';
import type { Claim } from '../../../spi/lock-backend.js';
import type { LockRequest } from './sql-request.js';

/** A contended key skips the fast path for this long after a grant. */
const CONTENDED_MS = 1_000;
/** The key history is cleared when it reaches this size. */
const MAX_KEYS = 10_000;

export type FastVerb = LockRequest['verb'];

export interface FastPathSettings {
  /** Whether a single attempt may use the fast path. That needs an UPDATE that does not wait for a held lock's row. */
  readonly allowsTry: boolean;
  /** Whether the UPDATE can release a key that has waiters. `send` then calls {@link FastPath.markContended}. */
  readonly releasesContended?: boolean;
  /**
   * A lock that was held for longer than this probably has waiters. An UPDATE that cannot release such a key is then
   * not tried, because it would only add a statement to their handoff.
   */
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
 * decides, so a wrong guess from the key history costs only time.
 *
 * The UPDATE reads the server's clock before it waits for the row, so that time may be out of date. This is safe: it
 * can only make a key appear held for longer, and a new lease end sooner.
 */
export class FastPath {
  private readonly keys = new Map<string, KeyHistory>();

  constructor(
    private readonly clock: Clock,
    private readonly settings: FastPathSettings,
  ) {}

  /**
   * Tries the UPDATE if the request is eligible, and calls `routine` if it is not or no row matched. Either way, the
   * result has the routine's format: `1` for a release, `g 42` for a grant with the fencing token 42, and `1 g 42` for
   * a `pass`, which is both.
   */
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
    const grantIndex = verb === 'pass' ? 2 : 0;
    if (verb !== 'release') this.recordClaim(claim, rows[0]?.[grantIndex] === 'g');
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

  /** Whether the UPDATE is likely to succeed. A claim of an unknown key needs the routine, which can create its row. */
  isEligible(request: LockRequest): boolean {
    const { verb, claim } = request;
    const { allowsTry, releasesContended, maxHoldMs } = this.settings;
    if (claim.mode !== 'exclusive' || (verb === 'release' && request.lingerMs > 0)) return false;
    if (verb === 'release' && releasesContended) return true;
    const history = this.keys.get(claim.key);
    const nowMs = this.clock.now();
    if (!history || nowMs < history.eligibleAtMs) return false;
    // A claim qualifies if it is willing to wait, or if single attempts are allowed. A release or `pass` that gets here
    // qualifies only after a short hold, because a long one has probably attracted waiters.
    return verb === 'claim' ? claim.queue || allowsTry : nowMs - history.usedAtMs <= maxHoldMs;
  }

  /**
   * Notes the routine's response to a claim. A refusal, or a mode other than exclusive, turns the fast path off for the
   * key until `CONTENDED_MS` after its next exclusive grant.
   */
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

/** Returns the values for the placeholders of the request's UPDATE. Durations are in microseconds. */
function updateParameters(request: LockRequest): (string | number)[] {
  const { key, owner, ttlMs } = request.claim;
  if (request.verb === 'release') return [key, owner];
  const parameters = [owner, ttlMs * 1_000, (ttlMs + request.lockDelayMs) * 1_000, key];
  return request.verb === 'pass' ? [...parameters, request.from] : parameters;
}
