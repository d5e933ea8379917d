import type { Claim } from '../../spi/lock-backend.js';
import { noQuorum } from './no-quorum.js';
import { Poll, type Assembly } from './poll.js';
import type { Voter } from './voter.js';

const isYes = (answer: boolean): boolean => answer;

/** What ends locks: told to all nodes, and done when a majority has heard it. The others hear of it when they can. */
export class Endings {
  constructor(private readonly assembly: Assembly) {}

  /**
   * Whether it was his still.
   *
   * @param tell tells a node of it, or has done so
   */
  async release(
    { key }: Claim,
    tell: (voter: Voter, nth: number) => Promise<boolean> | undefined,
  ): Promise<'released' | 'gone'> {
    const { majority, voters } = this.assembly.panel;
    const poll = new Poll<boolean>(this.assembly);
    return poll.ask(tell, (answers) => {
      const his = answers.count(isYes);
      const not = answers.count((answer) => !answer);
      if (his >= majority) return 'released';
      if (not > voters.length - majority) return 'gone';
      if (!answers.isOver) return undefined;
      // those that said nothing may have had his votes
      if (his + not >= majority) return 'released';
      throw noQuorum(`release ${key}`, poll, sayEnded);
    });
  }

  /** A majority refuses that owner from now on, so that he can never have one. */
  async abandon(claim: Claim): Promise<void> {
    const { majority } = this.assembly.panel;
    const poll = new Poll<boolean>(this.assembly);
    await poll.ask(
      (voter) => voter.abandon(claim),
      (answers) => {
        if (answers.count(() => true) >= majority) return true;
        if (!answers.isOver) return undefined;
        throw noQuorum(`abandon ${claim.key}`, poll, sayEnded);
      },
    );
  }

  /** Whether somebody had it. */
  async evict(key: string): Promise<boolean> {
    const { majority } = this.assembly.panel;
    const poll = new Poll<boolean>(this.assembly);
    return poll.ask(
      (voter) => voter.evict(key),
      (answers) => {
        if (answers.count(isYes) >= majority) return true;
        if (!answers.isOver) return undefined;
        if (answers.count(() => true) >= majority) return answers.count(isYes) > 0;
        throw noQuorum(`evict ${key}`, poll, sayEnded);
      },
    );
  }
}

function sayEnded(wasHis: boolean): string {
  return wasHis ? 'succeeded' : 'had nothing to do';
}
