import { BackendError } from '../../spi/backend-error.js';
import type { Clock } from '../../common/clock.js';
import type { Claim, Grant, NodeHealth } from '../../spi/lock-backend.js';
import { acceptsHandoff } from '../shared/handoff.js';
import type { WakeupListener } from '../shared/notification-router.js';
import { keyPrefixOf } from '../redis/client/redis-client.js';
import type { RedisScript } from '../redis/scripts/redis-script.js';
import { batchesOf } from '../redis/steps/batches.js';
import type { Step } from '../redis/steps/step.js';
import { StepKeys } from '../redis/steps/step-keys.js';
import { Ghosts } from './ghosts.js';
import { stateOf } from './node-state.js';
import { readPassing, readSight, readVote } from './node-reply.js';
import type { Seat } from './seat.js';
import { voteKey, voteName, votePattern } from './vote-names.js';
import {
  abandonScript,
  evictScript,
  fenceScript,
  inspectScript,
  passScript,
  releaseScript,
  renewScript,
  restoreScript,
  voteScript,
  withdrawScript,
} from './vote-scripts.js';
import type { Passing, Sight, Try, Vote, Voter } from './voter.js';

/** What arrives after it was given up is refused for so long; `evict.lua` has the same, and no mark may have more. */
const REMEMBERED_MS = '60000';
/** Clocks of nodes differ by less; after that, a fence by the time of any node is higher anyway. */
const FENCE_MS = '600000';
const PAGE = '250';

/** A node behind a connection of its own: one server, a primary that Sentinels name, or a cluster. */
export class RedisVoter implements Voter {
  isSilent = false;
  /** Why there is no connection yet. */
  trouble: Error | undefined;
  private seat: Seat | undefined;
  private readonly ghosts: Ghosts;
  /** Withdrawals that wait for the server's identity. A request that overtook one would count a doomed vote. */
  private readonly unsentWithdrawals = new Set<Promise<void>>();
  /** What is claimed or given back is often what was last. */
  private latest = { key: '', keys: new StepKeys([]) };

  constructor(
    public name: string,
    clock: Clock,
    private readonly isFenced: boolean,
  ) {
    this.ghosts = new Ghosts(clock);
  }

  get seated(): Seat | undefined {
    return this.seat;
  }

  /** It can be asked from here on. */
  sit(seat: Seat): void {
    this.seat = seat;
    this.name = seat.connection.servers.address;
    this.trouble = undefined;
  }

  /** A connection was lost, and there is another one. */
  restored(): void {
    this.seat?.tenure.lookAgain();
    this.ghosts.lay();
  }

  vote(attempt: Try, ticket: string | undefined): Promise<Vote> {
    const { claim } = attempt;
    const { key, owner, ttlMs, keyAgeMs } = claim;
    const { seat } = this;
    const obstacle = seat?.tenure.obstacle(key, ttlMs, keyAgeMs);
    if (obstacle) return Promise.reject(obstacle);
    const confirm = seat?.acks?.of(`voted for ${owner}`, key, owner);
    const given = this.wishOf(attempt);
    if (ticket !== undefined) given.push(ticket);
    const asked = this.run('vote on', key, voteScript, given, (reply) => this.hearVote(attempt, reply));
    const vote = confirm
      ? asked.then((said): Vote | Promise<Vote> => (said.kind === 'yes' ? confirm().then(() => said) : said))
      : asked;
    this.takeBackUnknown(attempt, vote);
    return vote;
  }

  pass(released: Claim, nextFence: number, attempt: Try, ticket: string | undefined): Passing {
    const { key, ttlMs, keyAgeMs } = attempt.claim;
    const { seat } = this;
    // a release needs less than a vote
    if (!seat || seat.acks || seat.tenure.obstacle(key, ttlMs, keyAgeMs))
      return { released: this.release(released, 0, nextFence), vote: this.vote(attempt, ticket) };
    const given = [...this.wishOf(attempt), ticket ?? '-', released.owner, String(nextFence), this.fenceMs];
    const both = this.run('hand off', key, passScript, given, (reply) => {
      const [isHis, answer] = readPassing(reply);
      return { isHis, vote: this.hearVote(attempt, answer) };
    });
    const ended = both.then(({ isHis }) => isHis);
    const vote = both.then((said) => said.vote);
    this.oweEnd(released, ended);
    this.takeBackUnknown(attempt, vote);
    return { released: ended, vote };
  }

  private wishOf({ claim, round, fence }: Try): string[] {
    const { owner, ttlMs } = claim;
    const wanted = `${owner}|${round}|${ttlMs}|${fence ?? 0}|${this.earOf(claim)}`;
    return [wanted, String(ttlMs), fence?.toString() ?? ''];
  }

  /** @throws BackendError when it does not count */
  private hearVote({ claim: { key, ttlMs, keyAgeMs }, fence }: Try, reply: unknown): Vote {
    const vote = readVote(reply, fence);
    // a client may have sent it on, or again, to a server that has forgotten votes
    const late = vote.kind === 'yes' ? this.seat?.tenure.obstacle(key, ttlMs, keyAgeMs) : undefined;
    if (late) throw new BackendError(late.message, 'unknown');
    return vote;
  }

  private takeBackUnknown(attempt: Try, vote: Promise<Vote>): void {
    vote.catch((error: unknown) => {
      if (!isDenied(error)) this.takeBack(attempt);
    });
  }

  async writeFence({ key, owner }: Claim, fence: number): Promise<number> {
    if (this.unsentWithdrawals.size > 0) await Promise.allSettled(this.unsentWithdrawals);
    const given = [owner, String(fence), FENCE_MS];
    return this.countOnce(key, this.run('write the fencing token of', key, fenceScript, given, Number));
  }

  withdraw({ claim, round }: Try, ticket: string | undefined, isSplit = false): void {
    const { key, owner } = claim;
    const given = [owner, round];
    if (ticket !== undefined) given.push(`${this.earOf(claim)}|${owner}`, ticket);
    if (ticket !== undefined && isSplit) given.push('1');
    this.run('withdraw', key, withdrawScript, given).catch(() => this.takeBack({ claim, round }));
  }

  /** Of a try that may have its vote, or may arrive yet: now, or when there is a connection again. */
  private takeBack({ claim: { key, owner, ttlMs }, round }: Try): void {
    const given = [owner, round, '', REMEMBERED_MS];
    const withdraw = async (): Promise<void> => {
      // on the server of another node, this would remove a vote that counts
      const check = this.opened.tenure.assertDistinct(key);
      this.unsentWithdrawals.add(check);
      try {
        await check;
      } finally {
        this.unsentWithdrawals.delete(check);
      }
      await this.run('withdraw', key, withdrawScript, given);
    };
    withdraw().catch(() => this.ghosts.owe(`${key} ${owner} ${round}`, ttlMs, withdraw));
  }

  async renew(grants: readonly Grant[]): Promise<readonly boolean[]> {
    if (this.unsentWithdrawals.size > 0) await Promise.allSettled(this.unsentWithdrawals);
    const { servers } = this.opened.connection;
    const batches = batchesOf(grants, ({ claim }) => servers.slotOf(claim.key));
    const renewed = new Map<Grant, boolean>();
    const work = batches.map(async (batch) => {
      const [first] = batch;
      if (!first) return;
      const { key, owner } = first.claim;
      const confirm = this.seat?.acks?.of('renewed votes', key, owner);
      const digits = await this.send({
        verb: 'renew',
        key: batch.length === 1 ? key : `${batch.length} locks`,
        script: renewScript,
        keys: new StepKeys(batch.map(({ claim }) => voteName(claim.key))),
        given: batch.flatMap(({ claim }) => [claim.owner, String(claim.ttlMs)]),
        read: String,
      });
      await confirm?.();
      await this.seat?.tenure.assertDistinct(key);
      batch.forEach((grant, nth) => renewed.set(grant, digits[nth] === '1'));
    });
    await Promise.all(work);
    return grants.map((grant) => renewed.get(grant) === true);
  }

  restore({ claim: { key, owner, ttlMs }, fence }: Grant): void {
    const given = [owner, String(ttlMs), String(fence), this.channel, FENCE_MS];
    this.run('restore', key, restoreScript, given).catch(() => undefined);
  }

  release(claim: Claim, lingerMs: number, nextFence: number): Promise<boolean> {
    const given = [claim.owner, this.channel, String(lingerMs), String(nextFence), this.fenceMs];
    return this.end('release', claim, releaseScript, given, lingerMs > 0);
  }

  abandon(claim: Claim): Promise<boolean> {
    return this.end('abandon', claim, abandonScript, [claim.owner, this.channel, REMEMBERED_MS], false);
  }

  evict(key: string): Promise<boolean> {
    return this.run('evict', key, evictScript, [], isOne);
  }

  inspect(key: string): Promise<Sight> {
    return this.countOnce(key, this.run('inspect', key, inspectScript, [], readSight));
  }

  async *list(prefix: string): AsyncGenerator<readonly string[]> {
    const { connection } = this.opened;
    const clientPrefix = keyPrefixOf(connection.client);
    const pattern = votePattern(clientPrefix, prefix);
    for (const node of connection.servers.primaries()) {
      let cursor = '0';
      do {
        const [next, names] = await connection.scan(node, cursor, pattern, PAGE);
        cursor = next;
        yield names.flatMap((name) => voteKey(name.slice(clientPrefix.length)) ?? []);
      } while (cursor !== '0');
    }
  }

  health(limitMs?: number): Promise<NodeHealth> {
    return stateOf(this.name, this.seat, this.trouble, limitMs);
  }

  listen(owner: string, listener: WakeupListener): void {
    this.seat?.connection.hints.listen(owner, listener);
  }

  forget(owner: string): void {
    this.seat?.connection.hints.forget(owner);
  }

  async close(): Promise<void> {
    const { seat } = this;
    this.seat = undefined;
    await seat?.connection.close();
  }

  /** What ends a lock. Should this node not hear of it, it is told when there is a connection again. */
  private end(
    verb: string,
    claim: Claim,
    script: RedisScript,
    given: string[],
    isKept: boolean,
  ): Promise<boolean> {
    const ended = this.run(verb, claim.key, script, given, isOne);
    if (isKept) ended.catch(() => undefined);
    else this.oweEnd(claim, ended);
    return ended;
  }

  private oweEnd(claim: Claim, ended: Promise<boolean>): void {
    const { key, owner, ttlMs } = claim;
    ended.catch(() => this.ghosts.owe(`${key} ${owner}`, ttlMs, () => this.abandon(claim)));
  }

  /** For how long the fence of whoever comes next is remembered. */
  private get fenceMs(): string {
    return this.isFenced ? FENCE_MS : '';
  }

  /** A request can reach a new server before that is identified, so the response waits for the check. */
  private async countOnce<T>(key: string, request: Promise<T>): Promise<T> {
    const response = await request;
    await this.seat?.tenure.assertDistinct(key);
    return response;
  }

  private run<T = unknown>(
    verb: string,
    key: string,
    script: RedisScript,
    given: readonly string[],
    read: (reply: unknown) => T = (reply) => reply as T,
  ): Promise<T> {
    const conflict = this.seat?.tenure.conflict(key);
    if (conflict) return Promise.reject(conflict);
    if (key !== this.latest.key) this.latest = { key, keys: new StepKeys([voteName(key)]) };
    return this.send({ verb, key, script, keys: this.latest.keys, given, read });
  }

  private send<T>(step: Step<T>): Promise<T> {
    try {
      return this.opened.connection.run(step);
    } catch (error) {
      const cause = error as Error;
      return Promise.reject(cause);
    }
  }

  /** Where this process hears of its turn; with a `=` where the lock may come with the message. */
  private earOf(claim: Claim): string {
    const { channel } = this;
    return this.seat?.handsOver && acceptsHandoff(claim, 0) ? `=${channel}` : channel;
  }

  private get channel(): string {
    return this.seat?.connection.hints.channel ?? '';
  }

  private get opened(): Seat {
    if (this.seat) return this.seat;
    throw new BackendError(this.trouble?.message ?? 'it has not been reached yet', 'denied');
  }
}

function isDenied(error: unknown): boolean {
  return error instanceof BackendError && error.certainty === 'denied';
}

function isOne(reply: unknown): boolean {
  return Number(reply) === 1;
}
