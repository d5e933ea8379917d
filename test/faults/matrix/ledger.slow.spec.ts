import { describe, expect, it } from '@jest/globals';
import { Socket } from 'node:net';
import { OwnerIds } from '../../../lib/core/lease/owner.js';
import type {
  BackendContext,
  Claim,
  Grant,
  LockBackend,
  PendingClaim,
} from '../../../lib/spi/lock-backend.js';
import { SendTimeRecorder } from '../../support/backends/send-time-recorder.js';
import { Ledger } from '../../support/apps/ledger.js';

const owners = new OwnerIds('actor');
const claim: Claim = {
  key: 'key',
  owner: owners.next(),
  mode: 'exclusive',
  take: 1,
  of: 1,
  ttlMs: 1_000,
  queue: true,
};
/** The offset between the clocks of the backend and the ledger. */
const LEAD_MS = 50_000;

/** A ledger over a scripted backend. */
class Fixture implements Disposable {
  nowMs = 0;
  private readonly clock = { now: (): number => this.nowMs };
  private readonly sendTimes = new SendTimeRecorder(this.clock);
  private readonly socket = new Socket().on('error', () => undefined);
  readonly ledger = new Ledger(this.clock, undefined, this.sendTimes);

  async over(members: Partial<LockBackend>): Promise<LockBackend> {
    const backend = this.ledger.over({ start: async () => undefined, ...members } as LockBackend);
    await backend.start({ clock: { now: () => this.nowMs + LEAD_MS } } as BackendContext);
    return backend;
  }

  /** Writes to an unconnected socket. */
  send(owner: string, atMs: number): void {
    this.nowMs = atMs;
    this.socket.write(Buffer.from(`claim ${owner} 1000`));
  }

  grant(saysMs: number, atMs: number): Grant {
    this.nowMs = atMs;
    return { claim, fence: 1n, sentAtMs: saysMs + LEAD_MS };
  }

  [Symbol.dispose](): void {
    this.sendTimes[Symbol.dispose]();
  }
}

describe('the ledger counts a lease', () => {
  it('from the last request of a resent claim', async () => {
    using fixture = new Fixture();
    const backend = await fixture.over({
      claim: async () => {
        fixture.send(claim.owner, 1);
        fixture.send(claim.owner, 1_200);
        return fixture.grant(1_200, 1_205);
      },
    });
    await backend.claim(claim);
    expect(fixture.ledger.endMs('key', 1n)).toBe(2_200);
  });

  it('from its own request, even if the backend counts from the response', async () => {
    using fixture = new Fixture();
    const backend = await fixture.over({
      claim: async () => {
        fixture.send(claim.owner, 1);
        fixture.send(owners.next(), 1_200);
        return fixture.grant(1_205, 1_205);
      },
    });
    await backend.claim(claim);
    expect(fixture.ledger.endMs('key', 1n)).toBe(1_001);
  });

  it.each(['takeOver', 'retry'] as const)('from before its handoff notification, with %s', async (way) => {
    using fixture = new Fixture();
    const takeOver = (): Grant => fixture.grant(2, 30);
    const place = { busy: {}, onHint: () => undefined, takeOver, retry: async () => takeOver() };
    const backend = await fixture.over({ claim: async () => place });
    const waiting = (await backend.claim(claim)) as PendingClaim;
    fixture.nowMs = 30;
    await waiting[way]?.();
    expect(fixture.ledger.endMs('key', 1n)).toBe(1_002);
  });

  it('from the last renewal after a local handoff', async () => {
    using fixture = new Fixture();
    const backend = await fixture.over({
      claim: async () => fixture.grant(0, 1),
      reserve: async () => 10n,
      renew: async () => ['renewed'],
    });
    const grant = (await backend.claim(claim)) as Grant;
    await backend.reserve?.(grant, 5);
    fixture.nowMs = 400;
    await backend.renew([{ ...grant, fence: 10n }]);
    fixture.ledger.vouchFor('key', 11n);
    fixture.ledger.vouchFor('key', 15n);
    expect([11n, 15n].map((fence) => fixture.ledger.endMs('key', fence))).toEqual([1_400, -Infinity]);
  });
});
