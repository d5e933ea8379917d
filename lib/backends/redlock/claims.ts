import { BackendError } from '../../spi/backend-error.js';
import type { Busy, Claim, Grant, Place } from '../../spi/lock-backend.js';
import { abandoned } from '../shared/denied-claim.js';
import type { PendingRelease, PendingReleases } from '../shared/pending-releases.js';
import { countVotes, isOwner } from './count.js';
import type { Endings } from './endings.js';
import { NextFence } from './next-fence.js';
import { noQuorum } from './no-quorum.js';
import { Poll, type Assembly } from './poll.js';
import { QuorumPlace } from './quorum-place.js';
import type { Try, Vote } from './voter.js';

/** Clocks may run at rates that differ by so much, and timers have a grain. */
const DRIFT_RATE = 0.01;
const DRIFT_MS = 2;
/** Somebody else with a majority wrote a fence between our vote and our fence: that takes clocks that jump, or lost votes. */
const MOST_FENCES = 5;
/**
 * So long a lock goes from one caller of this process to the next, before whoever waits elsewhere has a turn. Of crowds that
 * came at the same time, one would else be served before all others, because its clock is a little behind.
 */
const LONGEST_STAY_MS = 100;
/** Of more locks than that it is forgotten how long they have stayed. */
const MOST_STAYS = 1_000;

/** What came of writing a fence: the fence that has to be surpassed, or whether a majority has it. */
type Written = number | boolean;

/**
 * Claims: a majority has to vote for it, and to remember its fence before that counts. The nodes write it as they vote; only
 * when it is too low for some, because somebody else was quicker, is another one written after the votes.
 */
export class Claims {
  private round = 0;
  private readonly fences = new NextFence();
  /** Since when the locks of those owners have not left this process; a claim may be replaced while it is held. */
  private readonly hereSinceMs = new Map<string, number>();

  /**
   * @param isFenced whether fences are written back
   * @param releases that were held back for a claim that may follow
   */
  constructor(
    private readonly assembly: Assembly,
    private readonly isFenced: boolean,
    private readonly endings: Endings,
    private readonly releases: PendingReleases,
  ) {}

  /** Of whoever comes after that holder. */
  fenceAfter({ fence, cameAtMs }: Grant): number {
    // who is given locks without asking hears of no clock that is ahead, and his tickets would be earlier than all others
    if (cameAtMs !== undefined) this.fences.learn(Number(fence), cameAtMs);
    return this.fences.at(this.assembly.clock.now(), Number(fence));
  }

  readonly claim = async (claim: Claim, place?: QuorumPlace): Promise<Grant | Place> => {
    const release = this.releaseBefore(claim);
    const { panel, clock } = this.assembly;
    const { voters } = panel;
    const poll = new Poll<Vote>(this.assembly);
    const { sentAtMs } = poll;
    const fence = this.fences.at(sentAtMs);
    // who writes none still has to know the time once
    const isAsked = this.isFenced || fence === 0;
    const attempt: Try = { claim, round: String(++this.round), fence: isAsked ? fence : undefined };
    // the clocks of the nodes differ, and each would have the line in an order of its own
    const { sinceMs = sentAtMs } = claim;
    const ownTicket = this.fences.ticketOf(Math.max(sinceMs, sentAtMs - LONGEST_STAY_MS));
    const ticket = claim.queue ? (place?.lineTicket ?? ownTicket) : undefined;
    const released: Promise<boolean>[] = [];
    const nextFence = release ? this.fences.at(sentAtMs) : 0;
    let isWon = false;
    let kept = place;
    place?.begin(attempt.round);
    const giveBack = (vote: Vote | undefined, nth: number, isSplit = false): void => {
      if (vote?.kind !== 'yes' || isWon || kept?.isWon) return;
      voters[nth]?.withdraw(
        attempt,
        ticket === undefined ? undefined : (kept?.lineTicket ?? ticket),
        isSplit,
      );
    };
    const counting = poll.ask(
      (voter) => {
        if (!release) return voter.vote(attempt, ticket);
        const passing = voter.pass(release.claim, nextFence, attempt, ticket);
        released.push(passing.released);
        return passing.vote;
      },
      (votes) => {
        const counted = countVotes(votes);
        isWon = counted?.kind === 'won';
        return counted;
      },
      (vote, nth) => {
        if (vote.kind === 'no') kept?.note(nth, vote, attempt.round, sentAtMs);
        giveBack(vote, nth);
      },
    );
    release?.combine(this.endings.release(release.claim, (_, nth) => released[nth]));
    const result = await counting;
    this.learn(poll.answers, fence);
    if (result.kind === 'won') {
      const least = Math.max(fence, result.floor + 1);
      const written = result.fence ?? (this.isFenced ? await this.writeFence(attempt, least) : least);
      if (this.isInTime(attempt, sentAtMs)) {
        place?.win();
        const grant = { claim, fence: BigInt(written), sentAtMs };
        // whoever adopts it may keep it as long as it was
        return claim.firm ? { ...grant, ticket: claim.ttlMs } : grant;
      }
      this.withdrawAll(attempt);
      throw tooLate(claim, clock.now() - sentAtMs);
    }
    const isRefused = result.kind === 'split' || result.kind === 'busy';
    if (isRefused) {
      kept ??= new QuorumPlace(this.assembly, claim, attempt.round, this.claim);
      kept.refused(poll.answers, attempt.round, sentAtMs);
    }
    const isSplit = result.kind === 'split' && !kept?.isAtOdds;
    poll.answers.forEach((vote, nth) => giveBack(vote, nth, isSplit));
    if (result.kind === 'gone') throw abandoned(claim);
    if (!kept || !isRefused) throw noQuorum(`acquire ${claim.key}`, poll, sayVote);
    return result.kind === 'split' ? kept.keepAfterSplit() : kept.keep(result.busy satisfies Busy);
  };

  /** What the answers to a try with that fence tell of the fences and the clocks of the nodes. */
  private learn(answers: readonly (Vote | undefined)[], fence: number): void {
    const { panel, clock } = this.assembly;
    const times: number[] = [];
    for (const vote of answers) {
      if (vote?.kind === 'no' && vote.atUs > 0) times.push(vote.atUs);
      if (vote?.kind === 'yes' && vote.fence !== fence && vote.floor > 0)
        this.fences.learn(vote.floor, clock.now());
    }
    // else its callers would be taken for earlier ones, once the clocks of the nodes have been set forward
    if (times.length >= panel.majority) this.fences.learn(Math.min(...times), clock.now());
  }

  /** The release that this claim is made one step with. */
  private releaseBefore(claim: Claim): PendingRelease | undefined {
    const release = this.releases.takeFor(claim);
    if (!release) return undefined;
    const nowMs = this.assembly.clock.now();
    const sinceMs = this.hereSinceMs.get(release.owner) ?? nowMs;
    this.hereSinceMs.delete(release.owner);
    if (nowMs < sinceMs + LONGEST_STAY_MS) {
      const [oldest = ''] = this.hereSinceMs.size < MOST_STAYS ? [] : this.hereSinceMs.keys();
      this.hereSinceMs.delete(oldest);
      this.hereSinceMs.set(claim.owner, sinceMs);
      return release;
    }
    // what comes of it, its own caller hears
    release.send().catch(() => undefined);
    return undefined;
  }

  /** The fence that a majority remembers. */
  private async writeFence(attempt: Try, first: number): Promise<number> {
    const { majority } = this.assembly.panel;
    let fence = first;
    for (let more = 0; more < MOST_FENCES; more++) {
      const poll = new Poll<number>(this.assembly);
      const wanted = fence;
      const isWritten = (answer: number): boolean => answer === wanted;
      const written = await poll.ask<Written>(
        (voter) => voter.writeFence(attempt.claim, wanted),
        (answers) => {
          const count = answers.count(isWritten);
          if (count >= majority) return true;
          if (!answers.isOver && count + answers.open >= majority) return undefined;
          const highest = Math.max(0, ...answers.answers.map((answer) => -(answer ?? 0)));
          return highest > 0 ? highest : false;
        },
      );
      if (written === true) return fence;
      if (written === false) {
        this.withdrawAll(attempt);
        throw noQuorum(`write the fencing token of ${attempt.claim.key}`, poll, (answer) =>
          sayWritten(answer, wanted),
        );
      }
      fence = written + 1;
    }
    this.withdrawAll(attempt);
    throw new BackendError(
      `Could not acquire ${attempt.claim.key}: the nodes keep reporting higher fencing tokens; check their clocks for jumps.`,
      'denied',
    );
  }

  /** Whether enough of the lease is left by now: the votes may have been long on their way, or this process frozen. */
  private isInTime({ claim: { ttlMs } }: Try, sentAtMs: number): boolean {
    return this.assembly.clock.now() < sentAtMs + ttlMs - (ttlMs * DRIFT_RATE + DRIFT_MS);
  }

  private withdrawAll(attempt: Try): void {
    for (const voter of this.assembly.panel.voters) voter.withdraw(attempt, undefined);
  }
}

function tooLate({ key, ttlMs }: Claim, tookMs: number): BackendError {
  return new BackendError(
    `Could not acquire ${key}: voting took ${Math.round(tookMs)} ms, too long for its TTL of ${ttlMs} ms, so the votes were released. Increase \`ttl\`.`,
    'denied',
  );
}

function sayVote(vote: Vote): string {
  if (vote.kind === 'yes') return 'voted for it';
  if (vote.kind === 'gone') return 'refused it, because it was abandoned';
  return isOwner(vote.holder) ? `voted for ${vote.holder}` : 'reserves the key for another client';
}

function sayWritten(answer: number, wanted: number): string {
  return answer === wanted ? 'wrote it' : 'had lost the vote';
}
