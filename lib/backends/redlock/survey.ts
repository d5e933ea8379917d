import { BackendError } from '../../spi/backend-error.js';
import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { within } from '../shared/time-limit.js';
import { isOwner } from './count.js';
import { noQuorum } from './no-quorum.js';
import { Poll, type Assembly } from './poll.js';
import type { Sight, Voter } from './voter.js';

/** What is to be seen of locks: what a majority of the nodes says. */
export class Survey {
  constructor(private readonly assembly: Assembly) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    const { majority } = this.assembly.panel;
    const poll = new Poll<Sight>(this.assembly);
    await poll.ask(
      (voter) => voter.inspect(key),
      ({ isOver }) => isOver || undefined,
    );
    const sights = poll.answers.filter((sight) => sight !== undefined);
    if (sights.length < majority) throw noQuorum(`inspect ${key}`, poll, saySight);
    const holder = this.holderIn(sights);
    if (holder === undefined) throw noQuorum(`determine the holder of ${key}`, poll, saySight);
    const waiting = nthLargest(
      sights.map((sight) => sight.waiting),
      majority,
    );
    if (!holder && waiting === 0) return null;
    return { key, mode: 'exclusive', of: 1, holders: holder ? [holder] : [], waiting };
  }

  /** Every lock that is held has a vote on one of these nodes at least. */
  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    const { voters, majority } = this.assembly.panel;
    const seen = new Set<string>();
    let left = voters.length - majority + 1;
    let failure: unknown;
    for (const voter of voters) {
      if (left === 0) return;
      try {
        for await (const page of this.pagesOf(voter, prefix)) {
          const fresh = page.filter((key) => !seen.has(key));
          for (const key of fresh) seen.add(key);
          const snapshots = await Promise.all([...new Set(fresh)].map((key) => this.inspect(key)));
          yield undefined;
          for (const snapshot of snapshots) if (snapshot) yield snapshot;
        }
        left--;
      } catch (error) {
        failure ??= error;
        yield undefined;
      }
    }
    if (left > 0) throw failure;
  }

  /** One that hangs is passed over like one that is away. */
  private async *pagesOf(voter: Voter, prefix: string): AsyncGenerator<readonly string[]> {
    const { clock, nodeTimeoutMs } = this.assembly;
    const pages = voter.list(prefix)[Symbol.asyncIterator]();
    for (;;) {
      const page = await within(clock, nodeTimeoutMs, pages.next()).catch((error: unknown) => {
        if (error instanceof BackendError) throw error;
        throw new BackendError(`${voter.name}: ${(error as Error).message}`, 'unknown');
      });
      if (page.done) return;
      yield page.value;
    }
  }

  /** Who has a majority of votes; null when nobody has, and undefined when those that said nothing decide that. */
  private holderIn(sights: readonly Sight[]): HolderSnapshot | null | undefined {
    const { voters, majority } = this.assembly.panel;
    let mayBeHeld = false;
    for (const name of new Set(sights.map(({ holder }) => holder))) {
      if (name === undefined || name.startsWith('?')) continue;
      const votes = sights.filter(({ holder }) => holder === name);
      if (votes.length < majority) {
        mayBeHeld ||= votes.length + voters.length - sights.length >= majority;
        continue;
      }
      return {
        owner: isOwner(name) ? name : name.slice(1),
        take: 1,
        fence: BigInt(Math.max(...votes.map(({ fence }) => fence))),
        // until then a majority of them lasts
        expiresInMs: nthLargest(
          votes.map(({ leftMs }) => leftMs),
          majority,
        ),
        ...(!isOwner(name) && { state: 'lingering' as const }),
      };
    }
    return mayBeHeld ? undefined : null;
  }
}

function nthLargest(numbers: readonly number[], nth: number): number {
  return [...numbers].sort((a, b) => b - a)[nth - 1] ?? 0;
}

function saySight({ holder }: Sight): string {
  return holder === undefined ? 'has not voted' : `voted for ${holder}`;
}
