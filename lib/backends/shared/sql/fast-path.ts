import type { Clock } from '../../../common/clock.js';
import type { SqlValue, SqlVerb } from './sql-session.js';

/** A key that somebody waited for is not tried the quick way for so long after it was granted. */
const CROWDED_MS = 1_000;
/** Of so many keys is known what to expect; then all of that is forgotten. */
const MOST_KEYS = 10_000;

export type FastVerb = 'claim' | 'pass' | 'release';

/** What one UPDATE is to do. */
export interface FastUpdate {
  readonly verb: FastVerb;
  readonly key: string;
  /**
   * Of a release: key and owner. Else owner, µs of the lease, µs until the key is open again, and key; and of a hand-on,
   * who had it.
   */
  readonly values: readonly (string | number)[];
}

export interface QuickSettings {
  /** Whether one who would not wait may be sent so: true where the statement waits for no row that somebody holds. */
  readonly tries: boolean;
  /** Whether a release may be sent so though others wait: `send` tells, and {@link FastPath.markContended} is told. */
  readonly freesCrowded?: boolean;
  /** What was held for longer is probably waited for, and a hand-off is not to take two statements. */
  readonly longestHoldMs: number;
  /** The fence, or anything for a release; undefined when no row matched, and nothing was changed. */
  readonly send: (step: FastUpdate) => Promise<string | undefined>;
}

/** As the routines answer. */
const ANSWERS: Readonly<Record<FastVerb, (fence: string) => string>> = {
  claim: (fence) => `g ${fence}`,
  pass: (fence) => `1 g ${fence}`,
  release: () => '1',
};

/** What is known of a key that has a row. */
interface KnownKey {
  /** From when on it is worth a try; Infinity while somebody else was the last to be seen there. */
  worthAtMs: number;
  takenAtMs: number;
  /** Whether whoever had it last here had it for himself. */
  isExclusive: boolean;
  /** The owner who was last given a place to have it for himself. He may get it without a step of his own. */
  waiter: SqlValue | undefined;
}

/**
 * The usual case of the steps that come all the time, as one guarded UPDATE: an exclusive lock, and nobody else about; a
 * release may be sent so in any case, where `freesCrowded` says so. It costs less than the routine does. Where the row does not match, nothing was changed, and the routine finds out what to
 * do.
 *
 * The server reads its clock when the statement begins, so before it may have to wait for the row. By such an early time
 * a key is closed for longer than it is, and a lease that is given ends sooner.
 */
export class FastPath {
  private readonly keys = new Map<string, KnownKey>();

  constructor(
    private readonly clock: Clock,
    private readonly settings: QuickSettings,
  ) {}

  /** @param routine does the same step in any case */
  async take(
    verb: SqlVerb,
    given: readonly SqlValue[],
    routine: () => Promise<readonly string[]>,
  ): Promise<readonly string[]> {
    const step = this.of(verb, given);
    if (step) {
      const fence = await this.settings.send(step);
      if (fence !== undefined) {
        const known = this.know(step.key);
        known.takenAtMs = this.clock.now();
        known.isExclusive = true;
        return [ANSWERS[step.verb](fence)];
      }
      this.know(step.key).worthAtMs = Infinity;
    }
    const answers = await routine();
    if (verb === 'claim') this.learn(given, answers[0]);
    if (verb === 'pass') this.learn(given.slice(1), answers[0]?.slice(2));
    return answers;
  }

  /** Whether that claim is of somebody who waits to have the key for himself, and asks again. */
  isInLine([key, owner]: readonly SqlValue[]): boolean {
    return this.keys.get(String(key))?.waiter === owner;
  }

  markContended(key: string): void {
    this.know(key).worthAtMs = Infinity;
  }

  /** Undefined when only the routine can do it, or probably: it makes the row of a key that is new. */
  of(verb: SqlVerb, given: readonly SqlValue[]): FastUpdate | undefined {
    const step = this.stepOf(verb, given as readonly (string | number)[]);
    const known = step && this.keys.get(step.key);
    if (!known) return undefined;
    if (verb === 'release' && this.settings.freesCrowded)
      return known.isExclusive || known.waiter === given[1] ? step : undefined;
    const nowMs = this.clock.now();
    const isShort = verb === 'claim' || nowMs - known.takenAtMs <= this.settings.longestHoldMs;
    return isShort && nowMs >= known.worthAtMs ? step : undefined;
  }

  private stepOf(verb: SqlVerb, given: readonly (string | number)[]): FastUpdate | undefined {
    if (verb === 'claim') {
      const [, , , , , , , queue] = given;
      return queue || this.settings.tries ? taking(verb, given) : undefined;
    }
    if (verb === 'pass') {
      const [from = '', ...request] = given;
      return taking(verb, request, from);
    }
    const [key = '', owner = '', lingerMs] = given;
    return verb === 'release' && lingerMs === 0
      ? { verb, key: String(key), values: [key, owner] }
      : undefined;
  }

  /** What the routine said of a request: whoever was granted a key for himself has seen nobody else there. */
  private learn([key, owner, mode, , , , , queue]: readonly SqlValue[], answer = ''): void {
    const known = this.know(String(key));
    const nowMs = this.clock.now();
    known.takenAtMs = nowMs;
    if (answer.startsWith('g')) known.isExclusive = mode === 'e';
    else if (mode === 'e' && queue) known.waiter = owner;
    if (mode !== 'e' || !answer.startsWith('g')) known.worthAtMs = Infinity;
    else if (known.worthAtMs === Infinity) known.worthAtMs = nowMs + CROWDED_MS;
  }

  private know(key: string): KnownKey {
    let known = this.keys.get(key);
    if (!known) {
      known = { worthAtMs: 0, takenAtMs: 0, isExclusive: false, waiter: undefined };
      if (this.keys.size >= MOST_KEYS) this.keys.clear();
      this.keys.set(key, known);
    }
    return known;
  }
}

function taking(
  verb: 'claim' | 'pass',
  request: readonly (string | number)[],
  ...from: readonly (string | number)[]
): FastUpdate | undefined {
  const [key = '', owner = '', mode, , , ttlMs, delayMs] = request;
  if (mode !== 'e') return undefined;
  const leaseUs = Number(ttlMs) * 1_000;
  const closedUs = leaseUs + Number(delayMs) * 1_000;
  return { verb, key: String(key), values: [owner, leaseUs, closedUs, key, ...from] };
}
