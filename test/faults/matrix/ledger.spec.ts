import { describe, expect, it } from '@jest/globals';
import { Socket } from 'node:net';
import { OwnerIds } from '../../../lib/core/owner.js';
import type { BackendContext, Claim, Grant, LockBackend, Place } from '../../../lib/spi/lock-backend.js';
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
/** The clock of the backend is another one than that of the ledger. */
const LEAD_MS = 50_000;

/** A ledger over a backend that does what a test says. */
class Desk implements Disposable {
  nowMs = 0;
  private readonly clock = { now: (): number => this.nowMs };
  private readonly departures = new SendTimeRecorder(this.clock);
  private readonly socket = new Socket().on('error', () => undefined);
  readonly ledger = new Ledger(this.clock, undefined, this.departures);

  async over(members: Partial<LockBackend>): Promise<LockBackend> {
    const backend = this.ledger.over({ start: async () => undefined, ...members } as LockBackend);
    await backend.start({ clock: { now: () => this.nowMs + LEAD_MS } } as BackendContext);
    return backend;
  }

  /** The socket leads nowhere. */
  send(owner: string, atMs: number): void {
    this.nowMs = atMs;
    this.socket.write(Buffer.from(`claim ${owner} 1000`));
  }

  grant(saysMs: number, atMs: number): Grant {
    this.nowMs = atMs;
    return { claim, fence: 1n, sentAtMs: saysMs + LEAD_MS };
  }

  [Symbol.dispose](): void {
    this.departures[Symbol.dispose]();
  }
}

describe('the ledger counts a lease', () => {
  it('from the last request of a claim that was sent anew', async () => {
    using desk = new Desk();
    const backend = await desk.over({
      claim: async () => {
        desk.send(claim.owner, 1);
        desk.send(claim.owner, 1_200);
        return desk.grant(1_200, 1_205);
      },
    });
    await backend.claim(claim);
    expect(desk.ledger.endMs('key', 1n)).toBe(2_200);
  });

  it('from its request, though the backend counts from the answer and others ask meanwhile', async () => {
    using desk = new Desk();
    const backend = await desk.over({
      claim: async () => {
        desk.send(claim.owner, 1);
        desk.send(owners.next(), 1_200);
        return desk.grant(1_205, 1_205);
      },
    });
    await backend.claim(claim);
    expect(desk.ledger.endMs('key', 1n)).toBe(1_001);
  });

  it.each(['takeOver', 'retry'] as const)('from before the message that brought it, by %s', async (way) => {
    using desk = new Desk();
    const takeOver = (): Grant => desk.grant(2, 30);
    const place = { busy: {}, onHint: () => undefined, takeOver, retry: async () => takeOver() };
    const backend = await desk.over({ claim: async () => place });
    const waiting = (await backend.claim(claim)) as Place;
    desk.nowMs = 30;
    await waiting[way]?.();
    expect(desk.ledger.endMs('key', 1n)).toBe(1_002);
  });

  it('from its last renewal, for whoever has it from one of his own process', async () => {
    using desk = new Desk();
    const backend = await desk.over({
      claim: async () => desk.grant(0, 1),
      reserve: async () => 10n,
      renew: async () => ['renewed'],
    });
    const grant = (await backend.claim(claim)) as Grant;
    await backend.reserve?.(grant, 5);
    desk.nowMs = 400;
    await backend.renew([{ ...grant, fence: 10n }]);
    desk.ledger.vouchFor('key', 11n);
    desk.ledger.vouchFor('key', 15n);
    expect([11n, 15n].map((fence) => desk.ledger.endMs('key', fence))).toEqual([1_400, -Infinity]);
  });
});
