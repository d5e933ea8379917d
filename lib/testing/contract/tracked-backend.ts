import {
  isGrant,
  type BackendContext,
  type BackendTraits,
  type Claim,
  type Grant,
  type LockBackend,
  type LockSnapshot,
  type NodeHealth,
  type Place,
  type RenewOutcome,
} from '../../spi/lock-backend.js';
import type { Clock } from '../../common/clock.js';
import type { Strain } from './strain.js';

const RENEWALS_MORE = 3;
/** Whoever is to show life within that does so in one step with the others. */
const MOMENT_MS = 100;

/** A place, and how it shows life without asking. */
export interface TrackedPlace extends Place {
  /** Whether it should ask. Only for backends with the optional `stay`. */
  readonly stay?: () => Promise<boolean>;
}

/**
 * Notes which claims may still have something on the server, so that a test need not tidy up after itself, and how long
 * the server takes.
 */
export class TrackedBackend implements LockBackend {
  readonly traits: BackendTraits;
  readonly stay?: (claims: readonly Claim[]) => Promise<readonly boolean[]>;
  readonly reserve?: (grant: Grant, count: number) => Promise<bigint | undefined>;
  /** How many claims wait for their answer. */
  asking = 0;
  private clock: Clock | undefined;
  /** Those who are to show life next, and what they will be answered. */
  private present: Claim[] = [];
  private heartbeat: Promise<readonly boolean[]> | undefined;

  /** @param open the claims of all clients of a test, by key and owner */
  constructor(
    private readonly inner: LockBackend,
    private readonly open: Map<string, Claim>,
    private readonly strain: Strain,
  ) {
    this.traits = inner.traits;
    if (inner.stay)
      this.stay = async (claims) => await strain.timed(inner.stay?.(claims) ?? Promise.resolve([]));
    if (inner.reserve) this.reserve = async (grant, count) => inner.reserve?.(grant, count);
  }

  start(context: BackendContext): Promise<void> {
    this.clock = context.clock;
    return this.inner.start(context);
  }

  claim(claim: Claim): Promise<Grant | Place> {
    return this.ask(claim, () => this.inner.claim(claim));
  }

  async abandon(claim: Claim): Promise<void> {
    await this.strain.timed(this.inner.abandon(claim));
    this.open.delete(nameOf(claim));
  }

  /** Asks again for those that are not known, as the core does: a row may be locked for a moment by somebody else. */
  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    const outcomes = [...(await this.strain.timed(this.inner.renew(grants)))];
    for (let more = 0; more < RENEWALS_MORE && outcomes.includes('unknown'); more++) {
      const unknown = [...outcomes.keys()].filter((nth) => outcomes[nth] === 'unknown');
      const answers = await this.inner.renew(unknown.flatMap((nth) => grants[nth] ?? []));
      unknown.forEach((nth, at) => (outcomes[nth] = answers[at] ?? 'unknown'));
    }
    return outcomes;
  }

  async release(grant: Grant, lingerMs?: number, followed?: boolean): Promise<'released' | 'gone'> {
    const outcome = await this.strain.timed(this.inner.release(grant, lingerMs, followed));
    this.open.delete(nameOf(grant.claim));
    return outcome;
  }

  inspect(key: string): Promise<LockSnapshot | null> {
    return this.strain.timed(this.inner.inspect(key));
  }

  list(prefix: string): AsyncIterable<LockSnapshot | undefined> {
    return this.inner.list(prefix);
  }

  evict(key: string): Promise<boolean> {
    return this.inner.evict(key);
  }

  nodes(limitMs?: number): Promise<readonly NodeHealth[]> {
    return this.inner.nodes(limitMs);
  }

  stop(): Promise<void> {
    return this.inner.stop();
  }

  private async ask(claim: Claim, send: () => Promise<Grant | Place>): Promise<Grant | Place> {
    this.open.set(nameOf(claim), claim);
    this.asking++;
    try {
      return this.track(claim, await this.strain.timed(send()));
    } finally {
      this.asking--;
    }
  }

  private track(claim: Claim, answer: Grant | Place): Grant | TrackedPlace {
    if (isGrant(answer)) return answer;
    return {
      busy: answer.busy,
      onHint: (wake) => answer.onHint(wake),
      ...(this.stay && { stay: () => this.showLife(claim) }),
      retry: () => this.ask(claim, () => answer.retry()),
    };
  }

  /** As the core does it: a step for all, however many wait. */
  private async showLife(claim: Claim): Promise<boolean> {
    const nth = this.present.push(claim) - 1;
    this.heartbeat ??= this.beat();
    const answers = await this.heartbeat;
    return answers[nth] ?? true;
  }

  private async beat(): Promise<readonly boolean[]> {
    await new Promise<void>((resolve) => {
      this.clock?.setTimer(resolve, MOMENT_MS);
    });
    const { present } = this;
    this.present = [];
    this.heartbeat = undefined;
    // nothing is heard of a call that fails: then each asks by itself
    return this.inner.stay?.(present).catch(() => []) ?? [];
  }
}

function nameOf({ key, owner }: Claim): string {
  return `${key} ${owner}`;
}
