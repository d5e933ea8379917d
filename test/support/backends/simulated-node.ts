import { BackendError } from '../../../lib/spi/backend-error.js';
import type { Clock } from '../../../lib/common/clock.js';
import type { Claim, Grant, NodeHealth } from '../../../lib/spi/lock-backend.js';
import { acceptsHandoff } from '../../../lib/backends/shared/handoff.js';
import type { Handoff, WakeupListener } from '../../../lib/backends/shared/notification-router.js';
import type {
  ReleaseAndVote,
  NodeView,
  VoteAttempt,
  Vote,
  Voter,
} from '../../../lib/backends/redlock/voter.js';

interface Given {
  readonly owner: string;
  readonly mark: '' | '?' | '|';
  readonly round: string;
  readonly fence: number;
  readonly untilMs: number;
  /** The fence that was known before one was written with this vote. */
  readonly before?: number;
}

interface Place {
  readonly voter: SimulatedVoter;
  readonly ticket: number;
  readonly takesOver: boolean;
  readonly seenAtMs: number;
  readonly ttlMs: number;
}

/** Until now at the start, in µs: so that fences look like those of a server. */
const EPOCH_US = 1.7e15;
const KEPT_MS = 50;
const SILENT_MS = 1_000;
const FENCE_MS = 600_000;
/** A fence may be so far behind the clock where the last one is not known. */
const LATE_US = 50_000;
/** A ticket that is further ahead of the clock is none. */
const AHEAD_US = 1_000_000;
/** Of those who came so close to each other, whoever needs no message comes first. */
const TOGETHER_US = 1_000;

/** What the scripts in `quorum/scripts` do, without a server: for orders of events that real servers cannot be brought to. */
export class SimulatedNode {
  /** By how much its clock is wrong. */
  skewMs = 0;
  /** Until then it gives no vote, because it may have forgotten some. */
  abstainsUntilMs = -Infinity;
  private readonly votes = new Map<string, Given>();
  private readonly fences = new Map<string, { readonly fence: number; readonly untilMs: number }>();
  /** With the vote that they had. */
  private readonly gone = new Map<string, Given | undefined>();
  private readonly lines = new Map<string, Map<string, Place>>();

  constructor(private readonly clock: Clock) {}

  /** It has lost its memory, and knows that for so long. */
  restartEmpty(abstainsForMs: number): void {
    for (const memory of [this.votes, this.fences, this.gone, this.lines]) memory.clear();
    this.abstainsUntilMs = this.clock.now() + abstainsForMs;
  }

  holderOf(key: string): string | undefined {
    const given = this.at(key);
    return given && given.mark + given.owner;
  }

  vote({ claim, round, fence }: VoteAttempt, ticket: string | undefined, voter: SimulatedVoter): Vote {
    const { key, owner, ttlMs } = claim;
    this.assertRemembers();
    if (this.gone.has(`${key} ${owner}`) || this.gone.has(`${key} ${owner} ${round}`))
      return { kind: 'gone' };
    const given = this.at(key);
    if (given && (given.owner !== owner || given.mark === '|')) {
      const place = ticket === undefined ? '' : this.stand(key, claim, ticket, voter);
      const leftMs = given.untilMs - this.clock.now();
      const atUs = ticket === undefined ? 0 : this.nowUs;
      return { kind: 'no', holder: given.mark + given.owner, leftMs, ticket: place, atUs };
    }
    const vote = { owner, mark: '', round, untilMs: this.clock.now() + ttlMs } as const;
    if (given?.mark === '' && given.fence > 0) {
      this.votes.set(key, { ...given, ...vote });
      return { kind: 'yes', floor: given.fence, fence: given.fence };
    }
    this.lines.get(key)?.delete(owner);
    const last = this.fenceOf(key);
    if (fence && fence > last && (last > 0 || fence + LATE_US >= this.nowUs)) {
      this.votes.set(key, { ...vote, fence, before: last });
      this.remember(key, fence);
      return { kind: 'yes', floor: fence, fence };
    }
    this.votes.set(key, { ...vote, fence: 0 });
    return { kind: 'yes', floor: fence === undefined ? 0 : Math.max(this.nowUs, last) };
  }

  writeFence({ key, owner }: Claim, fence: number): number {
    const given = this.at(key);
    if (given?.owner !== owner || given.mark !== '') return 0;
    if (given.fence === fence) return fence;
    const last = this.fenceOf(key);
    if (last >= fence) return -last;
    this.remember(key, fence);
    this.votes.set(key, { ...given, fence });
    return fence;
  }

  withdraw(
    { claim, round }: VoteAttempt,
    ticket: string | undefined,
    isSplit: boolean,
    voter: SimulatedVoter,
  ): void {
    const { key, owner } = claim;
    const given = this.at(key);
    const isHis = given?.owner === owner && given.mark === '' && given.round === round;
    const his = isHis ? given : this.gone.get(`${key} ${owner}`);
    if (his?.round === round && his.before !== undefined && this.fenceOf(key) === his.fence)
      this.remember(key, his.before);
    if (!isHis) return;
    this.votes.delete(key);
    if (ticket === undefined) return;
    this.stand(key, claim, ticket, voter);
    if (isSplit) this.passOn(key);
  }

  renew({ claim: { key, owner, ttlMs } }: Grant): boolean {
    const given = this.at(key);
    if (given?.owner !== owner || given.mark !== '') return false;
    this.votes.set(key, { ...given, untilMs: this.clock.now() + ttlMs });
    return true;
  }

  restore({ claim: { key, owner, ttlMs }, fence }: Grant): void {
    const number = Number(fence);
    if (this.at(key) || this.gone.has(`${key} ${owner}`) || this.fenceOf(key) > number) return;
    const untilMs = this.clock.now() + ttlMs;
    this.votes.set(key, { owner, mark: '', round: '0', fence: number, untilMs });
    this.lines.get(key)?.delete(owner);
    this.remember(key, number);
  }

  release({ key, owner }: Claim, lingerMs: number, nextFence: number): boolean {
    const given = this.at(key);
    if (given?.owner !== owner || given.mark === '?') {
      this.lines.get(key)?.delete(owner);
      return false;
    }
    if (given.mark === '|') return true;
    if (lingerMs > 0)
      this.votes.set(key, { ...given, mark: '|', round: '0', untilMs: this.clock.now() + lingerMs });
    else this.passOn(key, nextFence);
    return true;
  }

  pass(
    { key, owner }: Claim,
    nextFence: number,
    attempt: VoteAttempt,
    ticket: string | undefined,
    voter: SimulatedVoter,
  ): readonly [boolean, Vote] {
    this.assertRemembers();
    const given = this.at(key);
    const isHis = given?.owner === owner && given.mark === '';
    const first = Math.min(...[...(this.lines.get(key)?.values() ?? [])].map((place) => place.ticket));
    if (!isHis) this.lines.get(key)?.delete(owner);
    else if (first + TOGETHER_US < (Number(ticket) || Infinity)) this.passOn(key, nextFence);
    else this.votes.delete(key);
    return [isHis, this.vote(attempt, ticket, voter)];
  }

  abandon({ key, owner }: Claim): boolean {
    const given = this.at(key);
    this.lines.get(key)?.delete(owner);
    const isHis = given?.owner === owner && given.mark !== '|';
    this.gone.set(`${key} ${owner}`, isHis ? given : undefined);
    if (!isHis) return false;
    this.passOn(key);
    return given.mark === '';
  }

  evict(key: string): boolean {
    const given = this.at(key);
    if (!given || given.mark === '?') return false;
    if (given.mark === '') this.gone.set(`${key} ${given.owner}`, undefined);
    this.passOn(key);
    return true;
  }

  inspect(key: string): NodeView {
    const given = this.at(key);
    return {
      holder: this.holderOf(key),
      leftMs: given ? given.untilMs - this.clock.now() : 0,
      waiting: this.lines.get(key)?.size ?? 0,
      fence: this.fenceOf(key),
    };
  }

  private assertRemembers(): void {
    if (this.clock.now() < this.abstainsUntilMs)
      throw new BackendError('it may have forgotten votes', 'denied');
  }

  private get nowUs(): number {
    return EPOCH_US + Math.round((this.clock.now() + this.skewMs) * 1000);
  }

  private at(key: string): Given | undefined {
    const given = this.votes.get(key);
    return given && given.untilMs > this.clock.now() ? given : undefined;
  }

  private fenceOf(key: string): number {
    const last = this.fences.get(key);
    return last && last.untilMs > this.clock.now() ? last.fence : 0;
  }

  private remember(key: string, fence: number): void {
    this.fences.set(key, { fence, untilMs: this.clock.now() + FENCE_MS });
  }

  private stand(key: string, claim: Claim, ticket: string, voter: SimulatedVoter): string {
    const { owner, ttlMs } = claim;
    let line = this.lines.get(key);
    if (!line) this.lines.set(key, (line = new Map<string, Place>()));
    const isNone = ticket === '' || Number(ticket) > this.nowUs + AHEAD_US;
    const number = isNone ? Math.min(line.get(owner)?.ticket ?? Infinity, this.nowUs) : Number(ticket);
    line.set(owner, {
      voter,
      ticket: number,
      takesOver: acceptsHandoff(claim, 0),
      seenAtMs: this.clock.now(),
      ttlMs,
    });
    return String(number);
  }

  private passOn(key: string, fence?: number): void {
    this.votes.delete(key);
    const [next] = [...(this.lines.get(key) ?? [])].sort(([, a], [, b]) => a.ticket - b.ticket);
    if (!next) return;
    const [owner, { voter, takesOver: takes, seenAtMs, ttlMs }] = next;
    this.lines.get(key)?.delete(owner);
    const before = this.fenceOf(key);
    const nowMs = this.clock.now();
    if (takes && nowMs - seenAtMs < SILENT_MS && fence !== undefined && fence > before) {
      this.votes.set(key, { owner, mark: '', round: '0', fence, untilMs: nowMs + ttlMs, before });
      this.remember(key, fence);
      voter.hint(owner, { fence: BigInt(fence), aliveUntil: this.nowUs });
    } else {
      this.votes.set(key, { owner, mark: '?', round: '0', fence: 0, untilMs: nowMs + KEPT_MS });
      voter.hint(owner);
    }
  }
}

/** A client's connection to such a node. What it does to steps is what a network can do: late, or never, but in order. */
export class SimulatedVoter implements Voter {
  isUnresponsive = false;
  /** There is no connection: refused at once. */
  isDown = false;
  /** Steps wait in the node's socket. */
  private frozen: (() => void)[] | undefined;
  /** Answers wait in ours. */
  private unread: (() => void)[] | undefined;
  /** Messages wait on their way. */
  private unheard: (() => void)[] | undefined;
  private readonly listeners = new Map<string, WakeupListener>();
  /** A message may come before the answer that it belongs to. */
  private readonly early = new Set<string>();

  constructor(
    readonly node: SimulatedNode,
    readonly name: string,
  ) {}

  /** The node does nothing until it is thawed. */
  freeze(): void {
    this.frozen ??= [];
  }

  thaw(): void {
    const steps = this.frozen ?? [];
    this.frozen = undefined;
    for (const step of steps) step();
  }

  /** The node does what it is told, and nothing is heard of it. */
  holdAnswers(): void {
    this.unread ??= [];
  }

  letAnswersGo(): void {
    const answers = this.unread ?? [];
    this.unread = undefined;
    for (const answer of answers) answer();
  }

  /** Messages come over a connection of their own. */
  hint(owner: string, handedOver?: Handoff): void {
    const tell = (): void => {
      const listener = this.listeners.get(owner);
      if (listener) listener.notify(handedOver);
      else this.early.add(owner);
    };
    if (this.unheard) this.unheard.push(tell);
    else queueMicrotask(tell);
  }

  holdMessages(): void {
    this.unheard ??= [];
  }

  letMessagesGo(): void {
    const messages = this.unheard ?? [];
    this.unheard = undefined;
    for (const message of messages) message();
  }

  vote(attempt: VoteAttempt, ticket: string | undefined): Promise<Vote> {
    return this.call(() => this.node.vote(attempt, ticket, this));
  }

  writeFence(claim: Claim, fence: number): Promise<number> {
    return this.call(() => this.node.writeFence(claim, fence));
  }

  withdraw(attempt: VoteAttempt, ticket: string | undefined, isSplit = false): void {
    this.call(() => this.node.withdraw(attempt, ticket, isSplit, this)).catch(() => undefined);
  }

  renew(grants: readonly Grant[]): Promise<readonly boolean[]> {
    return this.call(() => grants.map((grant) => this.node.renew(grant)));
  }

  restore(grant: Grant): void {
    this.call(() => this.node.restore(grant)).catch(() => undefined);
  }

  release(claim: Claim, lingerMs: number, nextFence: number): Promise<boolean> {
    return this.call(() => this.node.release(claim, lingerMs, nextFence));
  }

  releaseAndVote(
    released: Claim,
    nextFence: number,
    attempt: VoteAttempt,
    ticket: string | undefined,
  ): ReleaseAndVote {
    const both = this.call(() => this.node.pass(released, nextFence, attempt, ticket, this));
    return { released: both.then(([isHis]) => isHis), vote: both.then(([, vote]) => vote) };
  }

  abandon(claim: Claim): Promise<boolean> {
    return this.call(() => this.node.abandon(claim));
  }

  evict(key: string): Promise<boolean> {
    return this.call(() => this.node.evict(key));
  }

  inspect(key: string): Promise<NodeView> {
    return this.call(() => this.node.inspect(key));
  }

  async *list(): AsyncGenerator<readonly string[]> {
    yield [];
  }

  health(): Promise<NodeHealth> {
    return Promise.resolve({ node: this.name, role: 'primary', state: this.isDown ? 'down' : 'up' });
  }

  listen(owner: string, listener: WakeupListener): void {
    this.listeners.set(owner, listener);
    if (this.early.delete(owner)) queueMicrotask(() => listener.notify());
  }

  forget(owner: string): void {
    this.listeners.delete(owner);
  }

  private call<T>(step: () => T): Promise<T> {
    if (this.isDown) return Promise.reject(new BackendError('there is no connection', 'denied'));
    return new Promise((resolve, reject) => {
      const carryOut = (): void => {
        let answer: () => void;
        try {
          const value = step();
          answer = () => resolve(value);
        } catch (error) {
          const cause = error as Error;
          answer = () => reject(cause);
        }
        if (this.unread) this.unread.push(answer);
        else answer();
      };
      if (this.frozen) this.frozen.push(carryOut);
      else carryOut();
    });
  }
}
