import * as scripts from '../../../../lib/backends/redlock/vote-scripts.js';
import { voteKey } from '../../../../lib/backends/redlock/vote-names.js';
import type { Vote, VoteAttempt } from '../../../../lib/backends/redlock/voter.js';
import type { ScriptRequest } from '../../../../lib/backends/redis/operations/script-request.js';
import type { Claim } from '../../../../lib/spi/lock-backend.js';
import { SimulatedNode, type Subscriber } from '../../../support/backends/simulated-node.js';
import type { Host } from '../host.js';

/** A script has changed the holder of a node's vote. Holders are written as in `Holder`. */
export interface VoteChange {
  readonly key: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
  readonly verb: string;
}

/** One Redis server. It translates the arguments and replies of the Redlock scripts for a `SimulatedNode`. */
export class NodeServer {
  readonly node: SimulatedNode;
  /** In simulation time. */
  restartedAtMs = -Infinity;
  private restarts = 0;

  /** @param claims every claim that was sent, by owner, because scripts receive only a part of it */
  constructor(
    readonly host: Host,
    private readonly claims: ReadonlyMap<string, Claim>,
    private readonly onChange: (change: VoteChange) => void,
  ) {
    this.node = new SimulatedNode(host);
  }

  restart(isEmpty: boolean): void {
    this.restarts++;
    this.restartedAtMs = this.host.time.nowMs;
    // The clients' own quarantine is under test.
    if (isEmpty) this.node.restartEmpty(0);
  }

  /** The reply to `INFO`. */
  info(): string {
    const upS = Math.min(86_400, Math.floor((this.host.time.nowMs - this.restartedAtMs) / 1_000));
    return `run_id:${this.host.name}_${this.restarts}\nuptime_in_seconds:${upS}\naof_enabled:1`;
  }

  execute(request: ScriptRequest, subscriber: Subscriber): unknown {
    const key = voteKey(request.keys.names[0] ?? '') ?? '';
    const before = this.node.holderOf(key);
    const reply = this.replyTo(request, key, subscriber);
    const after = this.node.holderOf(key);
    if (after !== before) this.onChange({ key, before, after, verb: request.verb });
    return reply;
  }

  private replyTo({ script, keys, args }: ScriptRequest, key: string, subscriber: Subscriber): unknown {
    const { node } = this;
    const text = (index: number): string => args[index] ?? '';
    const number = (index: number): number | undefined => (text(index) ? Number(text(index)) : undefined);
    const claimOf = (owner: string, ttlMs?: number): Claim => {
      const claim = this.claims.get(owner) as Claim;
      return ttlMs === undefined ? claim : { ...claim, ttlMs };
    };
    const grantOf = (owner: string, ttlMs?: number, fence = 0) => ({
      claim: claimOf(owner, ttlMs),
      fence: BigInt(fence),
      sentAtMs: 0,
    });
    const attempt = (): VoteAttempt => {
      const [owner = '', round = ''] = text(0).split('|');
      return { claim: claimOf(owner, number(1)), round, fence: number(2) };
    };
    const ticket = args[3] === '-' ? undefined : args[3];
    switch (script) {
      case scripts.voteScript:
        return voteReply(node.vote(attempt(), ticket, subscriber));
      case scripts.fenceScript:
        return node.writeFence(claimOf(text(0)), number(1) ?? 0);
      case scripts.withdrawScript: {
        const withdrawn = { claim: claimOf(text(0)), round: text(1) };
        if (args[2] === '') node.refuse(withdrawn);
        return node.withdraw(withdrawn, args[2] ? ticket : undefined, args[4] === '1', subscriber);
      }
      case scripts.dequeueScript:
        return node.dequeue(claimOf(text(0)), number(2));
      case scripts.renewScript:
        return keys.names.map((_, n) => Number(node.renew(grantOf(text(2 * n), number(2 * n + 1))))).join('');
      case scripts.restoreScript:
        return node.restore(grantOf(text(0), number(1), number(2)));
      case scripts.releaseScript:
        return releaseReply(node.release(claimOf(text(0)), number(2) ?? 0, number(3) ?? 0, number(5)));
      case scripts.releaseAndVoteScript: {
        const released = claimOf(text(4));
        const [response, vote] = node.pass(
          released,
          number(5) ?? 0,
          attempt(),
          ticket,
          subscriber,
          number(7),
        );
        return response === true ? voteReply(vote) : [releaseReply(response), voteReply(vote)];
      }
      case scripts.abandonScript:
        return Number(node.abandon(claimOf(text(0))));
      case scripts.evictScript:
        return Number(node.evict(key, args[0]));
      case scripts.inspectScript: {
        const { holder = '', leftMs, waiting, fence } = node.inspect(key);
        return [holder, leftMs, waiting, fence];
      }
      default:
        // The node stores no holder reports.
        return [];
    }
  }
}

function voteReply(vote: Vote): unknown {
  if (vote.kind === 'no') return [vote.holder, vote.leftMs, vote.ticket, vote.atUs];
  if (vote.kind === 'gone') return 0;
  return vote.fence ? `=${vote.fence}` : String(vote.floor);
}

function releaseReply(response: boolean | 'untouched'): number {
  return response === 'untouched' ? 2 : Number(response);
}
