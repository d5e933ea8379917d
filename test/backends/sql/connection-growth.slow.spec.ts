import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { ConnectionGate, type Purpose } from '../../../lib/backends/shared/sql/connection-gate.js';
import { sleep } from '../../../lib/common/time/timeouts.js';
import { Locks } from '../../../lib/core/locks.js';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { times } from '../../support/backends/batches.js';
import { granted } from '../../support/backends/redis-fixture.js';
import { SQL_DATABASES } from '../../support/backends/sql-databases.js';
import { FaultProxy } from '../../support/network/fault-proxy.js';
import { MysqlProxyConnection, PostgresProxyConnection } from '../../support/network/sql-protocol.js';
import { until } from '../../support/until.js';

const SIZE = 10;
const BLOCKED_MS = 4_000;

/** A gate in front of a simulated pool, on a clock that makes the number of logins exact. */
class Fixture {
  readonly clock = new ManualClock();
  readonly gate: ConnectionGate<number>;
  logins = 0;
  readonly sent: Purpose[] = [];
  private idle = 0;

  constructor(isOwned = true) {
    this.gate = new ConnectionGate(this.clock, {
      size: SIZE,
      maxWaitMs: 5_000,
      owned: isOwned ? { closeIdleSurplus: () => undefined } : undefined,
      hasIdle: () => this.idle > 0,
      isAtLimit: () => false,
      warn: () => undefined,
      findRunning: async (sessions) => sessions,
      checkOut: ({ onConnection }) => {
        if (this.idle > 0) this.idle--;
        else this.logins++;
        onConnection(0);
      },
    });
  }

  async send(purpose: Purpose, durationMs: number, isAbandoned = false): Promise<void> {
    await new Promise((onConnection, onFailure) => {
      this.gate.enter({ onConnection, onFailure, purpose });
    });
    this.sent.push(purpose);
    await sleep(this.clock, durationMs);
    if (!isAbandoned) this.idle++;
    this.gate.leave(isAbandoned ? { id: 0, sentAtMs: 0, closedAtMs: 0 } : undefined, purpose);
  }

  start(count: number, ...request: Parameters<Fixture['send']>): void {
    times(count, () => void this.send(...request).catch(() => undefined));
  }
}

describe('the connection gate', () => {
  it.each([
    ['two connections of an owned pool', true, 2],
    ['the whole of a supplied pool', false, SIZE],
  ])('serves a short burst with %s', async (_, isOwned, logins) => {
    const self = new Fixture(isOwned);
    self.start(20, 'lock', 2);
    await self.clock.advance(1_000);
    expect([self.sent.length, self.logins, self.clock.pendingTimers]).toEqual([20, logins, 0]);
  });

  it('grows in doubling steps after each 50 ms in which requests wait', async () => {
    const self = new Fixture();
    self.start(20, 'lock', BLOCKED_MS);
    const logins: number[] = [];
    for (let step = 0; step < 5; step++) {
      await self.clock.advance(50);
      logins.push(self.logins);
    }
    expect(logins).toEqual([3, 4, 6, SIZE, SIZE]);
  });

  it('gives a new connection to a lock before blocked features', async () => {
    const self = new Fixture();
    self.start(SIZE, 'feature', BLOCKED_MS);
    self.start(1, 'lock', BLOCKED_MS);
    await self.clock.advance(50);
    expect(self.sent).toEqual(['feature', 'feature', 'lock']);
  });

  it.each([3, SIZE])('grows to a connection for each of %i steady callers', async (callers) => {
    const self = new Fixture();
    void times(callers, async (nth) => {
      while (self.sent.length < 200 * callers) await self.send('lock', 3 + nth / 7);
    });
    await self.clock.advance(2_000);
    expect(self.logins).toBe(callers);
  });

  it('sends a renewal at once, ahead of the requests that wait for growth', async () => {
    const self = new Fixture();
    self.start(SIZE, 'lock', BLOCKED_MS);
    self.start(1, 'renewal', 1);
    await self.clock.settle();
    expect(self.sent).toEqual(['lock', 'lock', 'renewal']);
  });

  it('keeps a connection for locks while features are blocked', async () => {
    const self = new Fixture(false);
    self.start(2 * SIZE, 'feature', BLOCKED_MS);
    self.start(1, 'lock', 1);
    await self.clock.settle();
    expect(self.sent).toEqual([...times(SIZE - 1, () => 'feature'), 'lock']);
  });

  it('keeps a session for locks when features have abandoned theirs', async () => {
    const self = new Fixture(false);
    self.start(3 * SIZE, 'feature', 1, true);
    await self.clock.advance(1_000);
    self.start(1, 'renewal', 1);
    await self.clock.settle();
    expect(self.sent).toEqual([...times(2 * SIZE - 1, () => 'feature'), 'renewal']);
  });
});

const ADMIN = {
  postgres: {
    protocol: PostgresProxyConnection,
    createLimited: ['CREATE ROLE ann LOGIN IN ROLE postgres CONNECTION LIMIT 5'],
    // One of them is for LISTEN.
    idleSessions: 2,
    sessions: "SELECT 1 FROM pg_stat_activity WHERE usename = 'ann'",
  },
  mysql: {
    protocol: MysqlProxyConnection,
    createLimited: ['CREATE USER ann WITH MAX_USER_CONNECTIONS 5', 'GRANT ALL ON *.* TO ann'],
    idleSessions: 1,
    sessions: "SELECT 1 FROM information_schema.processlist WHERE user = 'ann'",
  },
};

describe.each(SQL_DATABASES)('an owned pool on $name', (database) => {
  const admin = ADMIN[database.kind];
  let trial: Awaited<ReturnType<typeof database.open>>;
  beforeAll(async () => {
    trial = await database.open();
    await trial.connect();
    await trial.stopAll();
  });
  afterEach(() => trial.stopAll());
  afterAll(() => trial.close());

  it('serves a burst with its open connections until requests have waited', async () => {
    // The server lists a session for a moment after its client has closed it, as those of the setup.
    await until(async () => (await trial.connections()) === 0, 'the sessions of the setup to end');
    const backend = database.backend(trial.server.url, SIZE);
    // No time passes on this clock.
    const locks = new Locks(backend, { prefix: 'interlock', clock: new ManualClock() });
    await locks.start();
    await Promise.all(times(SIZE, (nth) => locks.inspect(`key-${nth}`)));
    expect(await trial.connections()).toBeLessThanOrEqual(3);
    await backend.stop();
  });

  it.each([0, 50])('grants a cold burst that does not wait, at %i ms of latency', async (latencyMs) => {
    const wire = await FaultProxy.to(trial.server.port, Math.random, admin.protocol);
    const url = trial.server.url.replace(`:${trial.server.port}`, `:${wire.port}`);
    const locks = new Locks(database.backend(url, SIZE), { prefix: 'interlock' });
    try {
      await locks.start();
      wire.latencyMs = latencyMs;
      await Promise.all(
        times(3 * SIZE, (nth) => locks.using(`cold:${latencyMs}:${nth}`, { wait: 0 }, () => 1)),
      );
    } finally {
      await locks.stop();
      await wire.stop();
    }
  });

  it('grants a free key while the requests for blocked rows still wait', async () => {
    const { backend } = await trial.connect(database.backend(trial.server.url, SIZE));
    const grants = await Promise.all(
      times(4, (nth) => granted(backend, trial.claim({ key: `trial:${nth}` }))),
    );
    const blocker = await database.connect(trial.server.url);
    try {
      await blocker.rows('BEGIN');
      for (const { claim } of grants)
        await blocker.rows(`SELECT 1 FROM interlock_lock AS l WHERE l.key = '${claim.key}' FOR UPDATE`);
      let settled = 0;
      const blocked = grants.map((grant) =>
        backend
          .release(grant)
          .catch(() => undefined)
          .finally(() => settled++),
      );
      await granted(backend, trial.claim({ key: 'trial:free' }));
      checkTiming(() => expect(settled).toBe(0));
      await blocker.rows('ROLLBACK');
      await Promise.all(blocked);
    } finally {
      await blocker.end();
    }
  });

  it('closes its idle surplus once the server has refused a login', async () => {
    for (const sql of admin.createLimited) await trial.server.query(sql);
    const url = new URL(trial.server.url);
    url.username = 'ann';
    const { backend, reports } = await trial.connect(database.backend(url.href, SIZE));
    const link = backend.link?.();
    if (link?.kind !== database.kind) throw new Error('The backend has no SQL link.');
    const text = { postgres: 'SELECT pg_sleep(0.4)::text', mysql: 'SELECT SLEEP(0.4)' }[database.kind];
    await Promise.all(times(SIZE, () => link.ask({ what: 'sleep', text, values: [] })));
    expect(reports.map(({ message }) => message).join()).toContain('refuses more connections');
    // Sooner than the idle timeout.
    const hasShrunk = async (): Promise<boolean> =>
      (await trial.server.query(admin.sessions)).length === admin.idleSessions;
    await until(hasShrunk, 'the surplus to close', 8_000, 50);
    await granted(backend, trial.claim({ key: 'trial:afterwards' }));
  });
});
