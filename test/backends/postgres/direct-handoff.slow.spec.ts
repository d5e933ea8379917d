import { describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { postgres } from '../../../lib/backends/postgres/index.js';
import type { Grant } from '../../../lib/spi/lock-backend.js';
import { handoffSuite } from '../../conformance/handoff-suite.js';
import { checkTiming, retryOnOverload } from '../../../lib/testing/contract/overload-detector.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, granted, listenTo, untilWoken } from '../../support/backends/redis-fixture.js';
import { beforeExpiry } from '../../support/before-expiry.js';
import { untilReady } from '../../support/until.js';

const ROW_LOCK_TIMEOUT_MS = 800;

describe('on PostgreSQL', () => {
  handoffSuite(async () => {
    const fixture = await PostgresFixture.open();
    return {
      fixture,
      make: (options = {}) => postgres(fixture.server.url, { schema: 'public', ...options }),
      close: () => fixture.close(),
    };
  });

  it('hands the lock to each waiter in FIFO order', async () => {
    const fixture = await PostgresFixture.open();
    const handOn = async (): Promise<void> => {
      await fixture.stopAll();
      await fixture.server.wipe();
      const { backend: here } = await fixture.connect();
      const { backend: there } = await fixture.connect();
      let holder = await granted(here, fixture.claim());
      const places = [];
      for (let nth = 0; nth < 3; nth++) places.push(await busy(there, fixture.claim({ queue: true })));
      for (const [nth, place] of places.entries()) {
        const ear = listenTo(place);
        await (nth === 0 ? here : there).release(holder);
        await untilWoken(ear);
        const next = place.takeOver?.() as Grant;
        // A queue entry expires after a second without heartbeats.
        checkTiming(() => expect(next).toBeDefined());
        expect(next.fence).toBeGreaterThan(holder.fence);
        holder = next;
        const snapshot = await here.inspect('trial:key');
        checkTiming(() => expect(snapshot?.waiting).toBe(2 - nth));
      }
      await there.release(holder);
      expect(await here.inspect('trial:key')).toBeNull();
    };
    try {
      await fixture.connect();
      await retryOnOverload(handOn);
    } finally {
      await fixture.close();
    }
  });

  it("hands the lock off although the release had to wait for another request's row lock", async () => {
    const fixture = await PostgresFixture.open();
    const other = new pg.Client({ connectionString: fixture.server.url });
    const isBlocked = async (): Promise<boolean> =>
      (await fixture.server.query('SELECT 1 FROM pg_locks WHERE NOT granted')).length > 0;
    const commitOnceAwaited = async (): Promise<void> => {
      await untilReady(isBlocked, 'the release waits for the row');
      // A queue entry expires after a second without heartbeats.
      await other.query('UPDATE interlock_waiter SET seen_at = clock_timestamp(); COMMIT');
    };
    try {
      await other.connect();
      const { backend } = await fixture.connect();
      const holder = await granted(backend, fixture.claim());
      const waiter = fixture.claim({ queue: true });
      await busy(backend, waiter);
      // A claim holds this lock while it joins the wait queue.
      await other.query('BEGIN; SELECT FROM interlock_lock FOR NO KEY UPDATE');
      await beforeExpiry(ROW_LOCK_TIMEOUT_MS, async () => {
        const [outcome] = await Promise.all([backend.release(holder), commitOnceAwaited()]);
        expect(outcome).toBe('released');
        expect(await fixture.server.query('SELECT owner FROM interlock_lock')).toEqual([
          { owner: waiter.owner },
        ]);
      });
    } finally {
      await other.end();
      await fixture.close();
    }
  });
});
