import { asError } from '../../common/errors.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import { holdersOf } from '../shared/standing.js';
import { Waker } from '../shared/waker.js';
import { EtcdFailure, isRefusal, Said } from './client/etcd-failure.js';
import type { Entry } from './entry.js';
import { Foothold } from './foothold.js';
import type { Lease } from './lease.js';
import type { Look } from './lines.js';
import { Lookout } from './lookout.js';
import type { Parting } from './parting.js';
import type { StakeHost } from './stake-host.js';

/** Whoever waits and is not asked about for so long is dropped from the line: three polls, and a little. */
const SILENCE_LIMIT_MS = 1_000;
/** Each look that comes to nothing is one at a line that changed under it. */
const MOST_LOOKS = 100;

/**
 * What one claim has on the servers: an entry that holds the key, or waits for it. The servers keep it for as long as the lease
 * of the whole process lasts; so it is ended from here when its own time is over.
 */
export class Stake {
  private state: 'waits' | 'holds' | 'over' = 'waits';
  private readonly waker: Waker;
  readonly foothold: Foothold;
  lease: Lease | undefined;
  /** ID of the dedicated lease that the lock had in the process it was adopted from; revoked at the end. */
  inheritedLease: string | undefined;
  /** Tracked only so that its entry expires. */
  isOrphan = false;
  /** Number of attempts so far. One that timed out for its caller may still be running. */
  private attempts = 0;
  /** Whoever does not wait joins a line only if it is sure, or almost, to hold the key then. */
  private isAdmitted = false;
  /** The lock, when it came with an event. */
  private offered: Grant | undefined;
  /** The lock may be had, or the place is lost. */
  private isCalled = false;
  /** Since the latest look began that nobody asked for. */
  private hasNews = false;
  private finding: Promise<void> | undefined;
  private hasWaited = false;
  private readonly lookout: Lookout;
  /** What leaves in the step that this one joins by. */
  private parting: Parting | undefined;
  private ending: Promise<boolean> | undefined;
  dueAtMs = Infinity;

  constructor(
    public claim: Claim,
    private readonly stakes: StakeHost,
  ) {
    this.foothold = new Foothold(claim.key, stakes);
    this.waker = new Waker((error) => stakes.report(error));
    const onNews = (): void => void this.stir();
    this.lookout = new Lookout(stakes.lookouts, { onNews, onClear: () => this.onClear() });
  }

  private get own(): Entry | undefined {
    return this.foothold.entry;
  }

  /** Its entry, while it has the key. */
  get held(): Entry | undefined {
    return this.state === 'holds' ? this.own : undefined;
  }

  get isOver(): boolean {
    return this.state === 'over';
  }

  /** It is being removed. */
  get isBusy(): boolean {
    return this.ending !== undefined;
  }

  /** Its lease, or the patience with its silence, counts anew. */
  hold(entry: Entry, ttlMs: number): void {
    if (this.state === 'over') return;
    this.state = 'holds';
    this.foothold.entry = entry;
    this.offered = undefined;
    this.lookout.ignore();
    this.last(ttlMs);
  }

  /** Takes charge of an untracked entry, and removes it after its TTL unless its owner returns. */
  expireOrphan(entry: Entry, lease: Lease): void {
    this.isOrphan = true;
    this.foothold.entry = entry;
    this.lease = lease;
    this.last(entry.ttlMs);
  }

  /** A sign of life. */
  stay(): void {
    if (this.state === 'waits') this.last(SILENCE_LIMIT_MS);
  }

  get shouldAsk(): boolean {
    return this.state !== 'waits' || this.isCalled;
  }

  /** What does not change while it has to wait; undefined when only a look tells. */
  get grounds(): readonly Entry[] | undefined {
    const { own, lookout } = this;
    return own && lookout.obstacle && [own, lookout.obstacle];
  }

  /**
   * Joins the line, or looks how it stands there.
   *
   * @param parting to be done in the same step
   */
  async ask(parting?: Parting): Promise<Grant | Place> {
    const attempt = ++this.attempts;
    const { queue } = this.claim;
    this.isOrphan = false;
    this.parting = parting;
    const offered = this.takeOver();
    if (offered) return offered;
    this.waker.reset();
    if (this.state !== 'over') this.last(SILENCE_LIMIT_MS);
    const answer = await this.lookUntilClear();
    if (!answer) throw new EtcdFailure('the wait queue changes faster than it can be read', false, false);
    // A busy attempt that does not wait leaves nothing behind: no entry, lease or delayed request.
    if (!queue && 'busy' in answer && attempt === this.attempts) await this.end();
    return answer;
  }

  /** Removes all that it has; true when it had something. To be repeated when that fails. */
  end(): Promise<boolean> {
    this.state = 'over';
    this.waker.close();
    this.lookout.ignore();
    return (this.ending ??= this.finish());
  }

  private async finish(): Promise<boolean> {
    try {
      const wasThere = await this.foothold.remove();
      this.dispose();
      return wasThere;
    } finally {
      this.ending = undefined;
    }
  }

  /** Nothing of it is there any more, or what is there is somebody else's business. */
  leave(): void {
    this.state = 'over';
    this.waker.close();
    this.lookout.ignore();
    this.dispose();
  }

  private dispose(): void {
    const { stakes, lease, inheritedLease } = this;
    stakes.forget(this);
    stakes.leases.discard(lease);
    if (inheritedLease !== undefined) stakes.leases.revoke(inheritedLease);
  }

  /** All who were before it have gone, by the word of the servers, and it is there: so it holds the key. */
  private onClear(): void {
    const { claim, own, lease, stakes } = this;
    const sentAtMs = lease?.coveredFrom(claim.ttlMs);
    if (this.shouldAsk || !own || sentAtMs === undefined) return;
    this.offered = { claim, fence: own.created, sentAtMs, cameAtMs: stakes.clock.now() };
    this.call();
  }

  private call(): void {
    this.isCalled = true;
    this.waker.hint();
  }

  /** Something happened to whoever is in the way: only a look tells what it means. Resolves when that is known. */
  async stir(): Promise<void> {
    if (this.shouldAsk) return;
    this.hasNews = true;
    this.finding ??= this.findOut().finally(() => {
      this.finding = undefined;
      if (this.hasNews) void this.stir();
    });
    await this.finding;
  }

  private async findOut(): Promise<void> {
    try {
      const answer = await this.lookUntilClear(true);
      if (this.state !== 'waits' || (answer && !('fence' in answer))) return;
      this.offered = answer;
    } catch (error) {
      // it asks by itself, and hears what is wrong
      if (!(error instanceof EtcdFailure) && !this.isOver) this.stakes.report(asError(error));
    }
    this.call();
  }

  private readonly isOwn = ({ owner }: Entry): boolean => owner === this.claim.owner;

  private last(ms: number): void {
    this.dueAtMs = this.stakes.clock.now() + ms;
    this.stakes.dueAt(this.dueAtMs);
  }

  private takeOver(): Grant | undefined {
    const { offered, claim } = this;
    this.offered = undefined;
    if (!offered || !this.own || this.state !== 'waits') return undefined;
    const isFresh = this.stakes.clock.now() < offered.sentAtMs + claim.ttlMs / 2;
    if (claim.firm || !isFresh) return undefined;
    this.hold(this.own, claim.ttlMs);
    return offered;
  }

  /**
   * @param isHint nobody asked: a lock that is found is kept for whoever is told, and a place that was lost is not taken anew
   */
  private async lookUntilClear(isHint = false): Promise<Grant | Place | undefined> {
    for (let looks = 0; looks < MOST_LOOKS; looks++) {
      if (isHint) {
        if (!this.own || this.state !== 'waits') return undefined;
        this.hasNews = false;
      }
      const sentAtMs = this.stakes.clock.now();
      const look = await this.look();
      if (this.state === 'over') throw abandoned(this.claim);
      const answer = look && (await this.judge(look, sentAtMs, isHint));
      if (answer && ('fence' in answer || !isHint || !this.hasNews)) return answer;
    }
    return undefined;
  }

  /** Undefined when it has to be tried again. */
  private async look(): Promise<Look | undefined> {
    const { claim, stakes, own } = this;
    if (!this.lease) {
      const granted = await stakes.leases.for(claim.ttlMs);
      this.lease ??= granted;
      if (this.isOver || this.lease !== granted) stakes.leases.discard(granted);
    }
    if (this.state === 'over') throw abandoned(claim);
    const { lease } = this;
    const alive = lease.cover(claim.ttlMs);
    try {
      const looked = own ? stakes.lines.look(claim, own) : this.join(lease);
      return alive ? (await Promise.all([looked, alive]))[0] : await looked;
    } catch (error) {
      if (!lease.isOver && !isRefusal(error, Said.noLease)) throw error;
      // the servers ended it, with all that was in it
      lease.isOver = true;
      if (this.lease === lease) this.lease = undefined;
      this.foothold.entry = undefined;
      return undefined;
    }
  }

  private join(lease: Lease): Promise<Look | undefined> {
    const { claim, parting } = this;
    const { gate } = this.stakes;
    if (!gate.isOpen) return gate.open().then(() => undefined);
    this.parting = undefined;
    return this.foothold.join(claim, lease, !claim.queue && !this.isAdmitted, parting);
  }

  /** Undefined when the line changed meanwhile. */
  private async judge(look: Look, sentAtMs: number, isHint: boolean): Promise<Grant | Place | undefined> {
    const { claim, stakes } = this;
    const { line } = look;
    const at = line.findIndex(this.isOwn);
    this.foothold.entry = line[at];
    if (!this.own) {
      this.isAdmitted = holdersOf([...line, claim]).length > line.length;
      if (claim.queue || this.isAdmitted) return undefined;
      this.foothold.vacate();
      const busy = await stakes.inTheWay(line, line.length);
      return busy && this.place(busy);
    }
    if (at < holdersOf(line).length) {
      this.tellNext(line, at);
      if (!isHint) this.hold(this.own, claim.ttlMs);
      return { claim, fence: this.own.created, sentAtMs };
    }
    this.hasWaited = true;
    const busy = await stakes.inTheWay(line, at, look.count);
    if (!busy) return undefined;
    if (claim.queue) this.waitFor(look, at);
    return this.place(busy);
  }

  private waitFor(look: Look, at: number): void {
    if (this.state !== 'waits') return;
    this.isCalled = false;
    this.lookout.watch(this.claim, look, at);
  }

  private place(busy: Busy): Place {
    return {
      busy,
      onHint: (wake) => this.waker.listen(wake),
      retry: () => this.stakes.ask(this.claim),
      takeOver: () => this.takeOver(),
    };
  }

  /** Who wants permits goes by the one before, and cannot see that it has come in. */
  private tellNext(line: readonly Entry[], at: number): void {
    const { claim, stakes } = this;
    if (claim.mode !== 'permits' || !this.hasWaited || at === line.length - 1) return;
    this.hasWaited = false;
    // whoever misses it asks again by itself
    stakes.lines.touch(line[at]!).then(
      (modified) => {
        if (this.own && modified) this.foothold.entry = { ...this.own, modified };
      },
      () => undefined,
    );
  }
}
