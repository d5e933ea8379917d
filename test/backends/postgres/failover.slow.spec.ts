import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { postgres } from '../../../lib/backends/postgres/index.js';
import type { Grant, LockBackend } from '../../../lib/spi/lock-backend.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, failureOf, granted, listenTo } from '../../support/backends/redis-fixture.js';
import type { PostgresServer } from '../../support/servers/postgres-server.js';
import { untilReady } from '../../support/until.js';

const TTL_MS = 120_000;
const STALLED = `FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = 'cancelled'`;

// The tests are the steps of one outage.
describe('PostgreSQL with a synchronous standby that has become unreachable', () => {
  let fixture: PostgresFixture;
  let standby: PostgresServer;
  let limited: LockBackend;
  let cancelled: LockBackend;
  let other: LockBackend;
  const grants: Grant[] = [];

  beforeAll(async () => {
    fixture = await PostgresFixture.open();
    const { server } = fixture;
    other = (await fixture.connect()).backend;
    limited = (await fixture.connect(postgres(server.url, { schema: 'public', statement_timeout: 2_000 })))
      .backend;
    cancelled = (
      await fixture.connect(postgres(server.url, { schema: 'public', application_name: 'cancelled' }))
    ).backend;
    standby = await server.startStandby();
    await server.query(`ALTER SYSTEM SET synchronous_standby_names = '*'`);
    await server.query('SELECT pg_reload_conf()');
    const synchronous = `SELECT FROM pg_stat_replication WHERE sync_state = 'sync'`;
    await untilReady(async () => (await server.query(synchronous)).length > 0, 'the standby');
    grants.push(await granted(limited, fixture.claim({ key: 'trial:a', ttlMs: TTL_MS })));
    grants.push(await granted(cancelled, fixture.claim({ key: 'trial:b', ttlMs: TTL_MS })));
    await standby.kill();
  });
  afterAll(async () => {
    await standby.stop();
    await fixture.close();
  });

  async function cancelCommit(): Promise<void> {
    const cancel = () => fixture.server.query(`SELECT pg_cancel_backend(pid) ${STALLED}`);
    await untilReady(async () => (await cancel()).length > 0, 'the commit');
  }

  /** Releases a lock for which another process waits, and expects that waiter to receive nothing. */
  async function expectNoHandoff(backend: LockBackend, grant: Grant, meanwhile?: () => Promise<void>) {
    const place = await busy(other, fixture.claim({ key: grant.claim.key, ttlMs: TTL_MS, queue: true }));
    const listener = listenTo(place);
    const [failure] = await Promise.all([failureOf(backend.release(grant)), meanwhile?.()]);
    expect(failure).toMatchObject({ certainty: 'unknown' });
    expect([listener.hints, place.takeOver?.()]).toEqual([0, undefined]);
  }

  it('hands no lock off when the statement_timeout has passed', async () => {
    await expectNoHandoff(limited, grants[0]!);
  });

  it('hands no lock off when the commit is cancelled', async () => {
    await expectNoHandoff(cancelled, grants[1]!, cancelCommit);
  });

  it('grants no lock when the commit is cancelled, nor when the claim is repeated', async () => {
    const claim = fixture.claim({ key: 'trial:c', ttlMs: TTL_MS });
    for (let attempt = 0; attempt < 2; attempt++) {
      const [failure] = await Promise.all([failureOf(cancelled.claim(claim)), cancelCommit()]);
      expect(failure).toMatchObject({
        certainty: 'unknown',
        message: expect.stringContaining('its wait for the synchronous standby was cancelled'),
      });
    }
  });

  it('has exactly the confirmed grants after the failover', async () => {
    await fixture.server.stop();
    await standby.restart();
    await standby.query('SELECT pg_promote()');
    const { backend } = await fixture.connect(postgres(standby.url, { schema: 'public' }));
    expect(await backend.renew(grants)).toEqual(['renewed', 'renewed']);
    expect(await backend.inspect('trial:c')).toBeNull();
  });
});
