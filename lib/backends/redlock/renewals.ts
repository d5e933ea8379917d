import type { Grant, RenewOutcome } from '../../spi/lock-backend.js';
import { noQuorum } from './no-quorum.js';
import { Poll, type Assembly } from './poll.js';

/**
 * Keeps leases: each that a majority prolongs. Nodes that have no vote of a holder get it back when the majority has confirmed
 * him without them, so they count from the next renewal on; and whoever has lost the majority never gets it back.
 */
export class Renewals {
  /** Of each renewal that some node has not answered yet, the owners whose locks have ended meanwhile: they get no vote back. */
  private readonly underWay = new Set<Set<string>>();

  constructor(private readonly assembly: Assembly) {}

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    if (grants.length === 0) return [];
    const { panel, clock } = this.assembly;
    const ended = new Set<string>();
    this.underWay.add(ended);
    let unheard = panel.voters.length;
    const hear = (): void => {
      if (--unheard === 0) this.underWay.delete(ended);
    };
    const poll = new Poll<readonly boolean[]>(this.assembly);
    let outcomes: readonly RenewOutcome[] = [];
    const restore = (answer: readonly boolean[], at: number): void => {
      const nowMs = clock.now();
      grants.forEach((grant, nth) => {
        const { owner, ttlMs } = grant.claim;
        if (answer[nth] || outcomes[nth] !== 'renewed' || ended.has(owner)) return;
        // the word of the majority is good for so long
        if (nowMs < poll.sentAtMs + ttlMs) panel.voters[at]?.restore(grant);
      });
    };
    await poll.ask(
      (voter) => {
        const answer = voter.renew(grants);
        answer.then(hear, hear);
        return answer;
      },
      () => {
        outcomes = outcomesOf(poll, grants);
        return poll.isOver || !outcomes.includes('unknown') || undefined;
      },
      restore,
    );
    // before anybody hears of it, so that a release that follows finds them
    poll.answers.forEach((answer, at) => answer && restore(answer, at));
    return outcomes;
  }

  /** No vote is to come back for it. */
  end(owner: string): void {
    for (const ended of this.underWay) ended.add(owner);
  }
}

/** @throws BackendError when no node has said anything, and none will */
function outcomesOf(poll: Poll<readonly boolean[]>, grants: readonly Grant[]): readonly RenewOutcome[] {
  const { voters, majority } = poll.assembly.panel;
  const said = poll.answers.filter((answer) => answer !== undefined);
  if (poll.isOver && said.length === 0) throw noQuorum(`renew ${nameOf(grants)}`, poll, () => 'renewed');
  return grants.map((_, nth) => {
    const renewed = said.filter((answer) => answer[nth]).length;
    if (renewed >= majority) return 'renewed';
    return renewed + voters.length - said.length < majority ? 'gone' : 'unknown';
  });
}

function nameOf(grants: readonly Grant[]): string {
  const [first] = grants;
  return first && grants.length === 1 ? first.claim.key : `${grants.length} locks`;
}
