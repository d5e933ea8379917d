import { describe, expect, it } from '@jest/globals';
import { ConnectionGate } from '../../../lib/backends/shared/sql/connection-gate.js';
import { loginTimeout } from '../../../lib/backends/shared/sql/stalled-logins.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';

const SIZE = 10;
const TIMEOUT_MS = 5_000;

type State = 'healthy' | 'blocks writes' | 'blocks everything' | 'stalls logins' | 'unreachable';

/** A gate in front of a simulated pool and server, whose blocked sessions ignore a closed socket. */
class Fixture {
  readonly clock = new ManualClock();
  readonly blocked = new Set<number>();
  readonly warnings: string[] = [];
  hasIdle = false;
  checkouts = 0;
  answered = 0;
  pending = 0;
  readonly gate: ConnectionGate<number> = new ConnectionGate(this.clock, {
    size: SIZE,
    maxWaitMs: TIMEOUT_MS,
    hasIdle: () => this.hasIdle,
    isAtLimit: () => false,
    warn: (problem) => void this.warnings.push(problem),
    findRunning: (sessions) => this.send(true).then(() => sessions.filter(({ id }) => this.blocked.has(id))),
    checkOut: ({ onConnection, onFailure }) => {
      const id = ++this.checkouts;
      const connecting = this.state === 'unreachable';
      if (this.hasIdle || !(connecting || this.state === 'stalls logins')) return onConnection(id);
      this.clock.setTimer(() => onFailure(loginTimeout({ connecting }, TIMEOUT_MS)), TIMEOUT_MS);
    },
  });

  constructor(public state: State) {}

  /** Sends five requests a second. */
  async run(seconds: number): Promise<void> {
    for (let nth = 0; nth < 5 * seconds; nth++) {
      this.pending++;
      void this.send(false)
        .then(
          () => this.answered++,
          () => undefined,
        )
        .finally(() => this.pending--);
      await this.clock.advance(200);
    }
  }

  heal(): void {
    this.state = 'healthy';
    this.blocked.clear();
  }

  private async send(isSessionCheck: boolean): Promise<void> {
    const { clock, gate } = this;
    const id = await new Promise<number>((onConnection, onFailure) => {
      gate.enter({ onConnection, onFailure, purpose: isSessionCheck ? 'sessionCheck' : 'lock' });
    });
    const isBlocked =
      this.state === 'blocks everything' || (this.state === 'blocks writes' && !isSessionCheck);
    if (!isBlocked) return gate.leave();
    this.blocked.add(id);
    await new Promise<void>((resolve) => {
      clock.setTimer(resolve, TIMEOUT_MS);
    });
    gate.leave({ id, sentAtMs: 0, closedAtMs: 0 });
    throw new Error('no response');
  }
}

describe('the connection gate', () => {
  it('leaves twice the pool size of sessions behind blocked writes, and warns once per stall', async () => {
    const self = new Fixture('blocks writes');
    for (const stalls of [1, 2]) {
      self.state = 'blocks writes';
      await self.run(120);
      expect(self.blocked.size).toBe(2 * SIZE);
      expect(self.pending).toBeLessThanOrEqual(25);
      expect(self.warnings).toHaveLength(stalls);
      self.heal();
      await self.run(2);
      expect([self.pending, self.clock.pendingTimers]).toEqual([0, 0]);
    }
  });

  it('neither warns nor delays other requests while a few statements are blocked', async () => {
    const self = new Fixture('blocks writes');
    await self.run(1);
    self.state = 'healthy';
    await self.run(20);
    expect([self.answered, self.warnings]).toEqual([100, []]);
  });

  it.each(['blocks everything', 'stalls logins'] as const)(
    'tries one connection at a time, without backoff, while the server %s',
    async (state) => {
      const self = new Fixture(state);
      await self.run(40);
      self.checkouts = 1_000;
      await self.run(80);
      expect(self.checkouts).toBe(1_000 + 80_000 / TIMEOUT_MS);
      self.heal();
      await self.run(6);
      expect(self.pending).toBe(0);
    },
  );

  it('uses an open connection while logins stall', async () => {
    const self = new Fixture('stalls logins');
    await self.run(40);
    self.hasIdle = true;
    await self.run(1);
    expect(self.answered).toBeGreaterThanOrEqual(5);
  });

  it('does not back off from a host that accepts no connection', async () => {
    const self = new Fixture('unreachable');
    await self.run(40);
    expect(self.checkouts).toBeGreaterThanOrEqual(8 * SIZE);
  });

  it('fails the waiting requests and leaves no timer when it closes', async () => {
    const self = new Fixture('blocks writes');
    await self.run(30);
    self.gate.close();
    await self.clock.settle();
    expect([self.pending, self.clock.pendingTimers]).toEqual([0, 0]);
  });
});
