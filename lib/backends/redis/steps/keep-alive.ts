import type { Claim, Grant, RenewOutcome } from '../../../spi/lock-backend.js';
import type { Heartbeat } from '../../shared/notification-router.js';
import type { RedisConnection } from '../client/redis-connection.js';
import { renewScript, stayScript } from '../scripts/redis-script.js';
import type { Replication } from '../servers/replication.js';
import { batchesOf } from './batches.js';
import type { ClaimFormat } from './claim-format.js';
import { lockName } from './key-names.js';
import { StepKeys } from './step-keys.js';

const RENEW_OUTCOMES = new Map<string, RenewOutcome>([
  ['1', 'renewed'],
  ['0', 'gone'],
]);

/** How often a waiting place shows life, and how seldom it may where there are thousands of them. */
export const POLL_MS = 300;
export const LONGEST_POLL_MS = 900;
/** Of three, two may be late or lost. */
const SIGNS_A_LIFE = 10 / 3;

/** Keeps leases, and places in the lines, over one connection: as many in one step as go together. */
export class KeepAlive {
  /** @param replication where replicas have to acknowledge a renewal */
  constructor(
    private readonly connection: RedisConnection,
    private readonly format: ClaimFormat,
    private readonly replication: Replication | undefined,
  ) {}

  async renew(grants: readonly Grant[]): Promise<readonly RenewOutcome[]> {
    const { servers } = this.connection;
    const batches = batchesOf(grants, ({ claim }) => servers.slotOf(claim.key));
    const answers = await Promise.allSettled(batches.map((batch) => this.renewBatch(batch)));
    const failure = answers.find((answer) => answer.status === 'rejected');
    if (failure && answers.every((answer) => answer.status === 'rejected')) throw failure.reason;
    const outcomes = new Map<Grant, RenewOutcome>();
    for (const [nth, answer] of answers.entries()) {
      if (answer.status === 'rejected') continue;
      batches[nth]?.forEach((grant, at) => outcomes.set(grant, answer.value[at] ?? 'unknown'));
    }
    // one slot that fails says nothing of the others
    return grants.map((grant) => outcomes.get(grant) ?? 'unknown');
  }

  /** Of each of them, whether it had better ask for itself. */
  async stay(claims: readonly Claim[], nextMs = POLL_MS): Promise<readonly boolean[]> {
    const { servers } = this.connection;
    const batches = batchesOf(claims, ({ key }) => servers.slotOf(key));
    const answers = await Promise.allSettled(
      batches.map((batch) => this.stayBatch(batch, nextMs * SIGNS_A_LIFE)),
    );
    const ask = new Set<Claim>();
    for (const [nth, answer] of answers.entries()) {
      // of those whose servers did not answer, each finds out for himself
      batches[nth]?.forEach((claim, at) => {
        if (answer.status === 'rejected' || answer.value[at] !== false) ask.add(claim);
      });
    }
    return claims.map((claim) => ask.has(claim));
  }

  private async renewBatch(grants: readonly Grant[]): Promise<RenewOutcome[]> {
    const { connection } = this;
    const { servers } = connection;
    const step = this.replication?.of(grants[0]?.claim.key ?? '');
    const names = grants.map(({ claim }) => lockName(claim.key));
    names.push(...grants.flatMap(({ claim }) => servers.witnesses(claim.key, claim.mode)));
    const leases = grants.flatMap(({ claim }) => [claim.owner, String(claim.ttlMs)]);
    const what = nameOf(grants.map(({ claim }) => claim.key));
    const outcomes = await connection.run({
      verb: 'renew',
      key: what,
      script: renewScript,
      keys: new StepKeys(names),
      given: leases,
      read: (reply) => Array.from(String(reply), (digit) => RENEW_OUTCOMES.get(digit) ?? 'unknown'),
    });
    return step ? step.confirmRenewal(what, grants, outcomes) : outcomes;
  }

  private async stayBatch(claims: readonly Claim[], aliveForMs: number): Promise<boolean[]> {
    const { connection } = this;
    const { servers } = connection;
    const names = claims.map(({ key }) => lockName(key));
    names.push(...claims.flatMap(({ key, mode }) => servers.witnesses(key, mode)));
    const places = claims.map((claim) => this.format.placeOf(claim));
    const sentAtMs = connection.clock.now();
    return connection.run({
      verb: 'refresh the wait queue entry for',
      key: nameOf(claims.map(({ key }) => key)),
      script: stayScript,
      keys: new StepKeys(names),
      given: [String(Math.round(aliveForMs)), ...places],
      read: (reply) => {
        const [digits, aliveUntil] = reply as [string, string | number];
        const ask = Array.from(digits, (digit) => digit === '1');
        // at once: a message that says what became of a place may be right behind
        this.stood(
          claims.filter((_, nth) => ask[nth] === false),
          { sentAtMs, aliveUntil: Number(aliveUntil) },
        );
        return ask;
      },
    });
  }

  private stood(claims: readonly Claim[], sign: Heartbeat): void {
    for (const { owner } of claims) this.connection.hints.recordHeartbeat(owner, sign);
  }
}

/** Of the locks of a batch, for people. */
function nameOf(keys: readonly string[]): string {
  return keys.length === 1 ? (keys[0] ?? '') : `${keys.length} locks`;
}
