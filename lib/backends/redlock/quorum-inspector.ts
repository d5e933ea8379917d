import { BackendError } from '../../spi/backend-error.js';
import type { HolderSnapshot, LockSnapshot } from '../../spi/lock-backend.js';
import { within } from '../../common/time/timeouts.js';
import { isOwner } from './count-votes.js';
import { noQuorum } from './no-quorum.js';
import { QuorumRequest, type QuorumContext } from './quorum-request.js';
import type { NodeView, Voter } from './voter.js';

/** Inspects and lists locks as a majority of the nodes sees them. */
export class QuorumInspector {
  constructor(private readonly context: QuorumContext) {}

  async inspect(key: string): Promise<LockSnapshot | null> {
    const { majority } = this.context.quorum;
    const { request, views } = await this.read(key);
    const holder = this.holderIn(views);
    if (holder === undefined) throw noQuorum(`determine the holder of ${key}`, request, describeView);
    const waiting = nthLargest(
      views.map((view) => view.waiting),
      majority,
    );
    if (!holder && waiting === 0) return null;
    return { key, mode: 'exclusive', of: 1, holders: holder ? [holder] : [], waiting };
  }

  /** The owners that have a vote on any reachable node. */
  async ownersOf(key: string): Promise<string[]> {
    const names = new Set((await this.read(key)).views.flatMap(({ holder }) => holder ?? []));
    return [...names]
      .filter((name) => !name.startsWith('?'))
      .map((name) => (isOwner(name) ? name : name.slice(1)));
  }

  /** Scans enough nodes to intersect every majority. */
  async *list(prefix: string): AsyncGenerator<LockSnapshot | undefined> {
    const { voters, majority } = this.context.quorum;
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

  /** @throws BackendError unless a majority responds */
  private async read(key: string): Promise<{ request: QuorumRequest<NodeView>; views: NodeView[] }> {
    const request = new QuorumRequest<NodeView>(this.context);
    await request.broadcast(
      (voter) => voter.inspect(key),
      ({ isOver }) => isOver || undefined,
    );
    const views = request.responses.filter((view) => view !== undefined);
    if (views.length < this.context.quorum.majority) throw noQuorum(`inspect ${key}`, request, describeView);
    return { request, views };
  }

  /** Times out each page, so that an unresponsive node is skipped. */
  private async *pagesOf(voter: Voter, prefix: string): AsyncGenerator<readonly string[]> {
    const { clock, nodeTimeoutMs } = this.context;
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

  /** Returns the majority holder, null if there is none, or undefined if it depends on unresponsive nodes. */
  private holderIn(views: readonly NodeView[]): HolderSnapshot | null | undefined {
    const { voters, majority } = this.context.quorum;
    let mayBeHeld = false;
    for (const name of new Set(views.map(({ holder }) => holder))) {
      if (name === undefined || name.startsWith('?')) continue;
      const votes = views.filter(({ holder }) => holder === name);
      if (votes.length < majority) {
        mayBeHeld ||= votes.length + voters.length - views.length >= majority;
        continue;
      }
      return {
        owner: isOwner(name) ? name : name.slice(1),
        take: 1,
        fence: BigInt(Math.max(...votes.map(({ fence }) => fence))),
        // The lock lasts as long as a majority of its votes.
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

function describeView({ holder }: NodeView): string {
  return holder === undefined ? 'has not voted' : `voted for ${holder}`;
}
