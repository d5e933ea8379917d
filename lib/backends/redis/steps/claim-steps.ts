import { BackendError } from '../../../spi/backend-error.js';
import { isGrant, type Claim, type Grant, type Place } from '../../../spi/lock-backend.js';
import { abandoned, assertPossible } from '../../shared/denied-claim.js';
import type { PendingRelease, PendingReleases } from '../../shared/pending-releases.js';
import { QueueEntry, type QueueEntryHost } from '../../shared/queue-entry.js';
import type { RedisConnection } from '../client/redis-connection.js';
import { claimScript, passScript, releaseScript, reserveScript } from '../scripts/redis-script.js';
import type { Replication } from '../servers/replication.js';
import type { ClaimFormat } from './claim-format.js';
import { lockName } from './key-names.js';
import { readBusy } from './redis-reply.js';
import { StepKeys } from './step-keys.js';
import { Memo } from '../../../common/memo.js';
import { nextTick } from '../../../common/native-scheduling.js';

/**
 * Whoever asked for the lock so short a time ago gives it back by the shortest way; whoever asked before may have kept
 * somebody waiting.
 */
const SHORT_HOLD_MS = 1;

/** What waits for it is done when those who are told of an answer have been. */
const END_OF_ANSWER = Promise.resolve();

/** The steps that come all the time, over one connection: a claim, a release, and both in one. */
export class ClaimSteps {
  /** Of an exclusive lock everything is on these two. */
  private readonly lockAndFence = new Memo(
    (key) => new StepKeys([lockName(key), this.connection.servers.fenceName(key)]),
  );

  /**
   * @param backend that the places ask
   * @param releases that were held back for a claim that may follow
   * @param replication where replicas have to acknowledge a grant
   */
  constructor(
    private readonly backend: QueueEntryHost,
    private readonly connection: RedisConnection,
    private readonly format: ClaimFormat,
    private readonly releases: PendingReleases,
    private readonly replication: Replication | undefined,
  ) {}

  /** @param place that the claim had so far */
  claim(claim: Claim, place?: QueueEntry): Promise<Grant | Place> {
    return this.replication
      ? this.claimReplicated(this.replication, claim, place)
      : this.claimOnce(claim, place);
  }

  release({ claim, sentAtMs }: Grant, lingerMs: number): Promise<'released' | 'gone'> {
    const { key, owner, mode } = claim;
    const { connection } = this;
    const { servers, clock } = connection;
    // in a cluster no lock is handed over, so no fence is needed
    const keys = servers.redirects
      ? new StepKeys([lockName(key), ...servers.witnesses(key, mode)])
      : this.lockAndFence.of(key);
    return connection.run({
      verb: 'release',
      key,
      script: releaseScript,
      keys,
      given: lingerMs > 0 ? [owner, String(lingerMs)] : [owner],
      read: (reply, repeated) => releaseOutcome(reply, key, repeated()),
      othersFirst: clock.now() - sentAtMs > SHORT_HOLD_MS,
    });
  }

  /** Fences for one who passes the lock on by himself. They count like a grant: a fail-over must not give them out again. */
  async reserve(grant: Grant, count: number): Promise<bigint | undefined> {
    const { key, owner } = grant.claim;
    const step = this.replication?.of(key);
    const first = await this.connection.run({
      verb: 'reserve fencing tokens for',
      key,
      script: reserveScript,
      keys: this.lockAndFence.of(key),
      given: [owner, String(count)],
      read: (reply) => BigInt(reply as string) || undefined,
    });
    if (first !== undefined) await step?.confirmGrant(grant);
    return first;
  }

  /**
   * A grant counts when enough replicas have it. They are asked behind the answer, which is a round trip more, but a claim
   * that finds the key busy holds nobody up so.
   */
  private async claimReplicated(
    replication: Replication,
    claim: Claim,
    place?: QueueEntry,
  ): Promise<Grant | Place> {
    const step = replication.of(claim.key);
    const answer = await this.claimOnce(claim, place);
    if (isGrant(answer)) await step.confirmGrant(answer);
    return answer;
  }

  private claimOnce(claim: Claim, place?: QueueEntry): Promise<Grant | Place> {
    assertPossible(claim);
    const release = this.releases.takeFor(claim);
    return release ? this.passOn(release, claim, place) : this.sendClaim(claim, place);
  }

  private sendClaim(claim: Claim, place: QueueEntry | undefined): Promise<Grant | Place> {
    const { key, owner, ttlMs, queue } = claim;
    const { connection, format } = this;
    const sentAtMs = connection.clock.now();
    const how = (queue ? 'q' : '') + (connection.countsOn(key, sentAtMs) ? 'n' : '');
    const given = [owner, String(ttlMs), format.kindOf(claim), how];
    const keptMs = format.keptMsOf(ttlMs);
    if (keptMs !== undefined) given.push(keptMs);
    return connection.run({
      verb: 'acquire',
      key,
      script: claimScript,
      keys: this.lockAndFence.of(key),
      given,
      read: (reply) => this.answer(claim, reply, sentAtMs, place),
    });
  }

  private answer(
    claim: Claim,
    reply: unknown,
    sentAtMs: number,
    place: QueueEntry | undefined,
  ): Grant | Place {
    if (!Array.isArray(reply)) return this.granted(claim, reply, sentAtMs, place);
    const busy = readBusy(reply as string[]);
    const sign = { sentAtMs, aliveUntil: Number(reply[3]) };
    if (!place) return new QueueEntry(this.backend, claim, busy, sign);
    place.update(busy, sign);
    return place;
  }

  private granted(claim: Claim, reply: unknown, sentAtMs: number, place: QueueEntry | undefined): Grant {
    const { connection } = this;
    if (place) connection.hints.forget(claim.owner);
    const isNew = isByTime(reply);
    if (isNew) connection.noteFenceTime(claim.key, sentAtMs);
    const fence = BigInt(isNew ? reply.slice(1) : (reply as string | number));
    if (fence === 0n) throw abandoned(claim);
    return { claim, fence, sentAtMs };
  }

  /** Release and claim in one step, on behalf of both. */
  private passOn(
    release: PendingRelease,
    claim: Claim,
    place: QueueEntry | undefined,
  ): Promise<Grant | Place> {
    const { key, owner, ttlMs } = claim;
    const { connection, format } = this;
    const sentAtMs = connection.clock.now();
    const how = connection.countsOn(key, sentAtMs) ? 'n' : '';
    const given = [release.owner, owner, String(ttlMs), format.kindOf(claim), how];
    const keptMs = format.keptMsOf(ttlMs);
    if (keptMs !== undefined) given.push(keptMs);
    let tellReleased!: (reply: unknown, isRepeated: boolean) => void;
    let isReleased = false;
    const answer = connection.run<Grant | Place>({
      verb: 'hand off',
      key,
      script: passScript,
      keys: this.lockAndFence.of(key),
      given,
      read: (reply, repeated): Grant | Promise<Grant | Place> => {
        isReleased = true;
        // whoever has it now goes on first, and then who gave it back
        const isPassed = isByTime(reply) || Number(reply) > 1;
        void END_OF_ANSWER.then(() => nextTick(tellReleased, isPassed ? 1 : reply, repeated()));
        if (isPassed) return this.granted(claim, reply, sentAtMs, place);
        // it was given back, and somebody else was before us
        connection.assertOpen();
        return this.claimOnce(claim, place);
      },
    });
    release.combine(
      new Promise((resolve, reject) => {
        tellReleased = (reply, isRepeated) => {
          try {
            resolve(releaseOutcome(reply, key, isRepeated));
          } catch (error) {
            const cause = error as Error;
            reject(cause);
          }
        };
        // what becomes of the claim afterwards is not the release's
        answer.catch((error: Error) => {
          if (!isReleased) reject(error);
        });
      }),
    );
    return answer;
  }
}

/**
 * Of a release, or of one that was part of a hand-off: the fence of the next owner says that it was released.
 *
 * @throws BackendError when that is not known
 */
function releaseOutcome(reply: unknown, key: string, isRepeated: boolean): 'released' | 'gone' {
  const told = Number(reply);
  if (told >= 1) return 'released';
  if (told === 0 && !isRepeated) return 'gone';
  const why = isRepeated
    ? 'the client sent it twice, and the first response was lost'
    : `the server returned ${String(reply)}`;
  throw new BackendError(
    `Redis did not confirm the request (release ${key}), so its outcome is unknown: ${why}`,
    'unknown',
  );
}

/** Whether it is a new fence by the server's time. */
function isByTime(reply: unknown): reply is string {
  return typeof reply === 'string' && reply.startsWith('t');
}
