import { asError } from '../../common/errors.js';
import type { Clock } from '../../common/clock.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import { nextTick } from '../../common/native-scheduling.js';
import { Waker } from '../shared/waker.js';
import { ClaimedNode } from './claimed-node.js';
import { ZookeeperSilence } from './client/zookeeper-failure.js';
import { InTheWay } from './in-the-way.js';
import type { LockTree } from './lock-tree.js';
import { Lookout } from './lookout.js';
import type { LockNode } from './node-name.js';
import { holdersOf } from '../shared/standing.js';
import { StepTurns } from './step-turns.js';

/** Whoever waits and is not asked about for so long is dropped from the line: three polls, and a little. */
const SILENCE_LIMIT_MS = 1_000;
/** Each look that comes to nothing is one at a line that changed under it. */
const MOST_LOOKS = 100;

/** What a stake needs of its backend. */
export interface StakeHost {
  readonly clock: Clock;
  readonly tree: LockTree;
  /** One more step of that claim, whatever became of this stake. */
  ask(claim: Claim): Promise<Grant | Place>;
  /** It has nothing on the servers any more. */
  forget(stake: Stake): void;
  /** Its node may have changed between ephemeral and persistent. */
  recount(stake: Stake): void;
  /** It is due earlier than before. */
  dueAt(atMs: number): void;
  report(error: Error): void;
}

/**
 * What one claim has on the servers: a node that holds the key, or waits for it. The servers keep it for as long as the
 * session lasts, which is that of the whole process; so it is ended from here when its own time is over.
 */
export class Stake {
  private readonly node: ClaimedNode;
  private state: 'waits' | 'holds' | 'over' = 'waits';
  private readonly turns = new StepTurns();
  private readonly waker: Waker;
  /** The lock, when it came with an event. */
  private offered: Grant | undefined;
  /** Something happened to whoever is in the way. */
  private isStirred = false;
  private hasWaited = false;
  /** Its lease is to last longer than a session can. */
  private mustLast = false;
  private readonly lookout: Lookout;
  private readonly inTheWay: InTheWay;
  dueAtMs = Infinity;
  /** As its node says. */
  ttlMs: number;

  constructor(
    public claim: Claim,
    private readonly host: StakeHost,
  ) {
    this.ttlMs = claim.ttlMs;
    this.node = new ClaimedNode(host.tree, claim);
    this.inTheWay = new InTheWay(host.tree, claim.key);
    this.waker = new Waker((error) => host.report(error));
    this.lookout = new Lookout(host.tree, host.clock, {
      onClear: () => this.onClear(),
      onNews: () => this.stir(),
    });
  }

  /** Its node, while it has the key; undefined also when that may have another one in its place by now. */
  get held(): string | undefined {
    return this.state === 'holds' && !this.node.isUncertain ? this.node.name : undefined;
  }

  /** Something of it may be on the servers. */
  get hasNode(): boolean {
    return this.node.mayBeThere;
  }

  get nodeName(): string | undefined {
    return this.node.name;
  }

  /** Whether it may have a node whose creation was never confirmed. */
  get isUncertain(): boolean {
    return this.node.isUncertain;
  }

  get isOver(): boolean {
    return this.state === 'over';
  }

  /** Its node goes at its time, and not with the session. */
  get isLasting(): boolean {
    return this.node.isTimed;
  }

  /** Whether a step of it is under way. */
  get isBusy(): boolean {
    return this.turns.isTaken;
  }

  /** Its lease, or the patience with its silence, counts anew. */
  hold(ttlMs: number): void {
    if (this.state === 'over') return;
    this.state = 'holds';
    this.offered = undefined;
    this.ttlMs = ttlMs;
    this.host.recount(this);
    this.last(ttlMs);
  }

  /** A sign of life; true when it should ask. */
  stay(): boolean {
    if (this.state !== 'waits') return true;
    this.last(SILENCE_LIMIT_MS);
    this.host.tree.showLife(this.claim.ttlMs / 4);
    const { isStirred } = this;
    if (!isStirred) this.lookout.recheck(this.claim);
    return isStirred;
  }

  /**
   * Joins the line, or looks how it stands there.
   *
   * @param isLasting when the lease is to last longer than a session can
   */
  ask(isLasting = false): Promise<Grant | Place> {
    this.mustLast = isLasting;
    const offered = this.takeOver();
    if (offered) return Promise.resolve(offered);
    return this.turns.take(async () => {
      this.waker.reset();
      if (this.state !== 'over') this.last(SILENCE_LIMIT_MS);
      const found = await this.askUntilClear();
      const answer = 'fence' in found && this.mustLast ? await this.lasting() : found;
      if (this.state === 'over') throw abandoned(this.claim);
      if ('fence' in answer) this.hold(this.claim.ttlMs);
      else if (this.claim.queue) this.last(SILENCE_LIMIT_MS);
      return answer;
    });
  }

  /** Removes all that it has; true when it had something. To be repeated when that fails. */
  end(): Promise<boolean> {
    this.state = 'over';
    this.waker.close();
    return this.turns.take(async () => {
      // a step that was under way may have begun to watch
      this.lookout.ignore();
      const wasThere = await this.node.remove();
      this.host.forget(this);
      return wasThere;
    });
  }

  /** Leaves a node in its place that keeps the key busy for so long; undefined when it had none. */
  linger(lingerMs: number): Promise<string | undefined> {
    return this.turns.take(async () => {
      if (this.state !== 'holds') return undefined;
      const name = await this.node.replace('lingering', lingerMs);
      this.state = 'over';
      this.host.forget(this);
      return name;
    });
  }

  /**
   * Goes on with a lease by another node: one that another process or session began, that is to last longer than a session,
   * or of which an answer was lost. False when it has gone.
   */
  adopt({ claim: { ttlMs }, fence }: Grant, isLasting: boolean): Promise<boolean> {
    // should it be there, and nobody ask again
    this.last(ttlMs);
    return this.turns.take(async () => {
      if (this.state === 'over') return false;
      const name = await this.node.takeOver(isLasting ? 'lasting' : undefined, ttlMs, fence);
      if (name !== undefined) {
        this.hold(ttlMs);
        return true;
      }
      this.state = 'over';
      this.host.forget(this);
      return false;
    });
  }

  /** The session is over, and everything of it. */
  lose(): void {
    this.state = 'over';
    this.waker.hint();
  }

  private last(ms: number): void {
    this.dueAtMs = this.host.clock.now() + ms;
    this.host.dueAt(this.dueAtMs);
  }

  /**
   * What was granted is kept beyond the session: a tick that was begun stays begun after a crash. Also when it is kept so
   * already: its time counts from the last node.
   */
  private async lasting(): Promise<Grant> {
    const { claim, host, node } = this;
    const sentAtMs = host.clock.now();
    const name = await node.replace('lasting', claim.ttlMs);
    if (name === undefined) throw new ZookeeperSilence('its node was deleted concurrently', true);
    return { claim, fence: node.fence, sentAtMs };
  }

  private takeOver(): Grant | undefined {
    const { offered, claim } = this;
    const nowMs = this.host.clock.now();
    this.offered = undefined;
    if (!offered || this.state !== 'waits') return undefined;
    // the servers count from the look that found it
    const isFresh = nowMs < offered.sentAtMs + claim.ttlMs / 2;
    if (claim.firm || this.mustLast || !isFresh) return undefined;
    this.hold(claim.ttlMs);
    // that can wait until whoever gets the lock has had his turn
    nextTick(() => this.lookout.ignore());
    return { ...offered, cameAtMs: nowMs };
  }

  private async askUntilClear(): Promise<Grant | Place> {
    for (let looks = 0; looks < MOST_LOOKS; looks++) {
      const sinceMs = this.host.clock.now();
      if (this.state === 'over') throw abandoned(this.claim);
      const line = await this.node.standInLine();
      const answer = line && (await this.judge(line, sinceMs));
      if (answer) return answer;
    }
    throw new ZookeeperSilence('the wait queue changes faster than it can be read', true);
  }

  /**
   * Undefined when the line changed meanwhile.
   *
   * @param sinceMs a lease counts from then, or from later
   */
  private async judge(line: LockNode[], sinceMs: number): Promise<Grant | Place | undefined> {
    const { claim, node } = this;
    const at = node.name === undefined ? line.length : line.findIndex(({ name }) => name === node.name);
    if (at < 0) return undefined;
    if (at < holdersOf(line).length) {
      const { tree } = this.host;
      const isKnownAlive = tree.session.agreedAtMs >= sinceMs;
      if (!isKnownAlive && !(await tree.isThere(claim.key, node.name ?? ''))) return undefined;
      this.tellNext(line, at);
      return { claim, fence: node.fence, sentAtMs: tree.session.agreedAtMs };
    }
    this.hasWaited = true;
    if (claim.queue) this.isStirred = false;
    const [busy, isWatched] = await Promise.all([
      this.inTheWay.busy(line, at),
      !claim.queue || this.lookout.watch(claim, line, at, node.name),
    ]);
    if (!busy || !isWatched) return undefined;
    if (!claim.queue) {
      await this.node.remove();
      // a resent claim may create another node, which must expire too
      if (!this.turns.hasQueued) this.host.forget(this);
    }
    return this.place(busy);
  }

  private place(busy: Busy): Place {
    return {
      busy,
      onHint: (wake) => this.waker.listen(wake),
      retry: () => this.host.ask(this.claim),
      takeOver: () => this.takeOver(),
    };
  }

  /** Who wants permits goes by the one before, and cannot see that it has come in. */
  private tellNext(line: readonly LockNode[], at: number): void {
    const { claim, host } = this;
    if (claim.mode !== 'permits' || !this.hasWaited || at === line.length - 1) return;
    this.hasWaited = false;
    // whoever misses it asks again by itself
    host.tree.write(claim.key, line[at]?.name ?? '', claim).catch(() => undefined);
  }

  /** The way is clear, by the word of the servers, so it holds the key; unless they may have ended its session meanwhile. */
  private onClear(): void {
    const { claim, host, node } = this;
    const { agreedAtMs } = host.tree.session;
    if (this.turns.isTaken || agreedAtMs < host.clock.now() - claim.ttlMs / 3) return this.stir();
    if (this.state !== 'waits' || this.isStirred) return;
    this.isStirred = true;
    this.offered = { claim, fence: node.fence, sentAtMs: agreedAtMs };
    this.waker.hint();
  }

  /** Something happened to whoever is in the way: only a look tells what it means. */
  private stir(): void {
    // its own node may have gone, right behind the one before it
    this.offered = undefined;
    if (this.state !== 'waits' || this.isStirred) return;
    this.isStirred = true;
    this.turns
      .take(async () => {
        if (this.state !== 'waits') return;
        const answer = await this.lookAgain();
        if (answer && !('fence' in answer)) return;
        this.offered = answer;
        this.isStirred = true;
        this.waker.hint();
      })
      .catch((error: unknown) => {
        // it asks by itself, and hears what is wrong
        if (!(asError(error) instanceof ZookeeperSilence)) this.host.report(asError(error));
        this.waker.hint();
      });
  }

  /** Undefined when it has no place any more. */
  private async lookAgain(): Promise<Grant | Place | undefined> {
    for (let looks = 0; looks < MOST_LOOKS && this.state === 'waits' && this.node.name; looks++) {
      const line = await this.host.tree.lineHere(this.claim.key);
      if (!line.some(({ name }) => name === this.node.name)) return undefined;
      const answer = await this.judge(line, this.host.clock.now() - this.claim.ttlMs / 3);
      if (answer) return answer;
    }
    return undefined;
  }
}
