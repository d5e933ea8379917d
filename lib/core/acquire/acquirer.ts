import type { Claim, LockBackend } from '../../spi/lock-backend.js';
import type { NamedKey } from '../../common/key.js';
import { censusOf, type Census } from '../census.js';
import type { LockEvents } from '../events.js';
import { FenceMonitor } from '../health/fence-monitor.js';
import { Gates } from '../gates.js';
import type { HandlePart } from '../lease/handle.js';
import { HeldLocks } from '../lease/held-locks.js';
import { deadlineOf, Hold } from '../lease/hold.js';
import { HeldLease } from '../lease/lease.js';
import { LinkedList } from '../../common/linked-list.js';
import type { Terms } from '../options.js';
import { Calls } from '../outcome.js';
import { OwnerIds } from '../owner.js';
import { eventOf, replyOf, type Refusal, type Reply } from './refusal.js';
import { RequestMonitor } from '../health/request-monitor.js';
import { RootClock } from '../../common/root-clock.js';
import type { ResolvedSettings } from '../settings.js';
import type { Arena, Asker, Entrant } from './arena.js';
import { Contender } from './contender.js';
import { Heartbeat } from './heartbeat.js';
import { Lines } from './line.js';
import type { Granted, Verdict } from './verdict.js';

/** A refused caller waits no longer than this for the keys that it got first to be given back. */
const ROLLBACK_MS = 40;

/** Turns requests into leases, or into refusals. */
export class Acquirer {
  /** What came of it. */
  readonly held: HeldLocks;
  readonly requests: RequestMonitor;
  private readonly lines: Lines;
  private readonly owners: OwnerIds;
  private readonly calls: Calls;
  private readonly gates: Gates;
  private readonly arena: Arena;
  private state: 'new' | 'open' | 'closed' = 'new';

  /** @param service whose scopes these leases open, for re-entry */
  constructor(
    backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly events: LockEvents,
    service: object,
  ) {
    const { clock, callTimeoutMs, identity, prefix } = settings;
    this.lines = new Lines((key, waiting) =>
      events.alert({ type: 'crowded', key: key.slice(prefix.length + 1), waiting }),
    );
    this.owners = new OwnerIds(identity);
    this.calls = new Calls(clock, callTimeoutMs);
    this.gates = new Gates(clock, backend, this.calls, (waiting, room) =>
      events.alert({ type: 'congested', waiting, room }),
    );
    this.requests = new RequestMonitor(clock, `health:${identity}`);
    this.held = new HeldLocks(backend, settings, events, this.calls, this.gates, service, this.requests);
    const { cleanups } = this.held;
    this.arena = {
      clock,
      backend,
      calls: this.calls,
      gates: this.gates,
      callTimeoutMs,
      contenders: new LinkedList(),
      heartbeat: new Heartbeat(new RootClock(clock), backend, this.calls),
      requests: this.requests,
      fences:
        backend.traits.fence === 'none'
          ? undefined
          : new FenceMonitor((error) => events.alert({ type: 'backend-error', error })),
      claimOf: (key, terms, queue, sinceMs) =>
        claimOf(key, this.owners.next(terms.identity), terms, queue, sinceMs),
      abandon: (name, claim) => cleanups.owe(name, claim.key, claim.ttlMs, () => backend.abandon(claim)),
      waits: ({ name: key, mode, pattern, terms }) => {
        terms.onQueued?.();
        if (events.observed) events.emit({ type: 'waiting', key, mode, pattern });
      },
      decided: (entrant, verdict) => this.decide(entrant, verdict),
    };
  }

  get isOpen(): boolean {
    return this.state === 'open';
  }

  get gauges(): { readonly held: number; readonly waiting: number; readonly owed: number } {
    const { held, arena } = this;
    return { held: held.size, waiting: arena.contenders.size, owed: held.owed };
  }

  get unsent(): number {
    return this.gates.waiting;
  }

  /** What the gauges count, by mode and pattern. */
  get census(): readonly Census[] {
    return censusOf(this.held.all, this.arena.contenders.toArray());
  }

  open(): void {
    if (this.state === 'new') this.state = 'open';
  }

  /** Rejects the waiters, gives back what is held, and pays what is owed; bounded. */
  async close(): Promise<void> {
    const { clock, shutdownTimeoutMs } = this.settings;
    const endMs = clock.now() + shutdownTimeoutMs;
    this.state = 'closed';
    // from the back, else each would send a claim as it moves up
    for (const contender of this.arena.contenders.toArray().reverse()) contender.close();
    this.arena.heartbeat.stop();
    await this.held.close(endMs);
    this.gates.close();
    this.calls.stop();
  }

  /** Acquires all keys in their order, or none. */
  obtain(wanted: readonly [NamedKey, ...NamedKey[]], terms: Terms): Promise<Reply> {
    if (wanted.length > 1) return this.obtainAll(wanted, terms).then(replyOf);
    return new Promise((resolve) => {
      this.take(wanted[0], terms, this.settings.clock.now(), new OneKey(this, resolve));
    });
  }

  /**
   * A lease on locks that were renewed, by a request sent at `sentAtMs`, for the owners of a handle. Undefined when
   * the answer came too late: nobody would look after it, or not in time.
   */
  adopt(
    parts: readonly [HandlePart, ...HandlePart[]],
    sentAtMs: number,
    terms: Terms,
  ): HeldLease | undefined {
    const nowMs = this.settings.clock.now();
    const isOver = parts.some(({ grant }) => nowMs >= deadlineOf(sentAtMs, grant.claim.ttlMs));
    if (isOver || this.state === 'closed') return undefined;
    const holds = parts.map(({ name, grant, lingerMs, wasPassedOn }) => {
      const line = this.lines.of(grant.claim.key);
      line.granted(grant.claim);
      // the handle does not tell whether a claim of that owner is still on its way
      const granted: Granted = { kind: 'granted', grant: { ...grant, sentAtMs }, uncertain: true };
      const hold = this.held.add(name, line, granted, { ...terms, minHoldMs: lingerMs }, sentAtMs);
      hold.wasPassedOn = wasPassedOn;
      return hold;
    });
    return new HeldLease(this.held, holds as [Hold, ...Hold[]]);
  }

  private async obtainAll(
    wanted: readonly [NamedKey, ...NamedKey[]],
    terms: Terms,
  ): Promise<HeldLease | Refusal> {
    const { clock } = this.settings;
    const startMs = clock.now();
    const holds: Hold[] = [];
    try {
      for (const one of wanted) {
        const result = await new Promise<Hold | Refusal>((onResult) => {
          this.take(one, terms, clock.now(), { sinceMs: startMs, onResult });
        });
        if (!(result instanceof Hold)) return await this.refuse(holds, result, terms);
        holds.push(result);
      }
      // else they were granted while the service closed
      if (this.state === 'closed') {
        const [{ name }] = wanted;
        return await this.refuse(holds, { name, waitedMs: 0, verdict: { kind: 'closed' } }, terms);
      }
      const lost = this.lostOf(holds);
      if (lost) return await this.refuse(holds, { ...lost, waitedMs: clock.now() - startMs }, terms);
    } catch (error) {
      await this.rollBack(holds);
      throw error;
    }
    return this.held.leaseOn(holds as [Hold, ...Hold[]], terms);
  }

  /**
   * One key: a share of the hold around the caller, or a new hold, or why there is none.
   *
   * @throws LockLostError, LockError when the hold around the caller cannot be shared
   */
  private take({ key, name }: NamedKey, terms: Terms, nowMs: number, asker: Asker): void {
    const shared = this.held.share(key, terms);
    if (shared) return asker.onResult(shared, terms);
    const { sinceMs = nowMs } = asker;
    const obstacle = this.obstacle(terms);
    if (obstacle) return asker.onResult({ name, waitedMs: nowMs - sinceMs, verdict: obstacle }, terms);
    // never 0 for a wait that is used up: that would be a single try, which may take as long as any call
    const waitMs = terms.waitMs === 0 ? 0 : sinceMs + terms.waitMs - nowMs || -1;
    new Contender(this.arena, this.lines.of(key), name, terms, nowMs, waitMs, asker).start();
  }

  private decide({ asker, startMs, name, line, terms }: Entrant, verdict: Verdict): void {
    const { sinceMs = startMs } = asker;
    if (verdict.kind !== 'granted')
      return asker.onResult({ name, waitedMs: this.settings.clock.now() - sinceMs, verdict }, terms);
    const hold = this.held.add(name, line, verdict, terms, sinceMs);
    // an earlier claim that arrives yet sets the server's lease back to its own ttl
    if (verdict.uncertain) hold.stragglerTtlMs = terms.ttlMs;
    asker.onResult(hold, terms);
  }

  /** Why nothing is even asked for. */
  private obstacle({ signal }: Terms): Refusal['verdict'] | undefined {
    if (this.state !== 'open') return { kind: 'closed' };
    return signal?.aborted ? { kind: 'aborted', reason: signal.reason as unknown } : undefined;
  }

  /** The first that was lost while the others were waited for. */
  private lostOf(holds: readonly Hold[]): Pick<Refusal, 'name' | 'verdict'> | undefined {
    for (const hold of holds) {
      if (hold.state === 'held' && hold.expired) this.held.overdue(hold);
      const { name, loss } = hold;
      if (loss) return { name, verdict: { kind: 'unavailable', certainty: 'denied', error: loss } };
    }
    return undefined;
  }

  /** Never at once: whoever listens may lock again, and must not do so in the middle of a line that moves up. */
  async refuse(holds: readonly Hold[], refusal: Refusal, terms: Terms): Promise<Refusal> {
    await this.rollBack(holds);
    if (this.events.observed) this.events.emit(eventOf(refusal, terms));
    const { verdict } = refusal;
    const heldLocally = verdict.kind === 'busy' && this.owners.isOwn(verdict.busy.holder);
    return heldLocally ? { ...refusal, heldLocally } : refusal;
  }

  private async rollBack(holds: readonly Hold[]): Promise<void> {
    if (holds.length === 0) return;
    await this.calls.outcome(() => this.held.releaseAll(holds), ROLLBACK_MS);
  }
}

/** Who wants nothing else. */
class OneKey implements Asker {
  constructor(
    private readonly acquirer: Acquirer,
    private readonly resolve: (answer: Reply | Promise<Reply>) => void,
  ) {}

  onResult(result: Hold | Refusal, terms: Terms): void {
    const { acquirer } = this;
    this.resolve(
      result instanceof Hold
        ? replyOf(acquirer.held.leaseOn([result], terms))
        : acquirer.refuse([], result, terms).then(replyOf),
    );
  }
}

function claimOf(key: string, owner: string, terms: Terms, queue: boolean, sinceMs: number): Claim {
  const { mode, take, of, ttlMs, renew, lasting, keyAgeMs } = terms;
  const claim = { key, owner, mode, take, of, ttlMs, queue, firm: !renew || lasting === true, sinceMs };
  return keyAgeMs === undefined ? claim : { ...claim, keyAgeMs };
}
