import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Grant, KeySummary, LockSnapshot } from '../../../lib/spi/lock-backend.js';
import { checkTiming, retryOnOverload } from '../../../lib/testing/contract/overload-detector.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import { busy, granted } from '../../support/backends/redis-fixture.js';

/** More than two pages. */
const KEYS = 520;

describe.each([
  { name: 'PostgreSQL', open: () => PostgresFixture.open() },
  { name: 'MariaDB', open: () => MysqlFixture.open() },
])('a listing of several pages on $name', ({ open }) => {
  let trial: PostgresFixture | MysqlFixture;
  beforeAll(async () => {
    trial = await open();
  });
  afterAll(() => trial.close());

  it('contains each lock once, including awaited and shared ones', () => retryOnOverload(list));

  let round = 0;
  async function list(): Promise<void> {
    const { backend } = await trial.connect();
    const prefix = `trial:${++round}:`;
    const keys = Array.from({ length: KEYS }, (_, nth) => `${prefix}${nth}`);
    const grants: Grant[] = [];
    for (let at = 0; at < KEYS; at += 20)
      grants.push(
        ...(await Promise.all(
          keys
            .slice(at, at + 20)
            .map((key, nth) =>
              granted(backend, trial.claim({ key, mode: nth % 2 ? 'shared' : 'exclusive' })),
            ),
        )),
      );
    // Last, because queue entries expire after a second.
    await Promise.all(
      grants
        .filter((_, nth) => nth % 20 === 2)
        .map(async (grant) => {
          await busy(backend, trial.claim({ key: grant.claim.key, queue: true }));
          await backend.release(grant);
        }),
    );
    await backend.release(await granted(backend, trial.claim({ key: `${prefix}free` })));
    await busy(backend, trial.claim({ key: `${prefix}1`, queue: true }));
    const listed: LockSnapshot[] = [];
    for await (const snapshot of backend.list(prefix)) if (snapshot) listed.push(snapshot);
    expect(new Set(listed.map(({ key }) => key)).size).toBe(listed.length);
    // A stall can end the queue entries, but neither hide a held key nor add a free one.
    const isQueuedOnly = (key: string): boolean => keys.indexOf(key) % 20 === 2;
    const lasting = (all: readonly string[]): string[] => all.filter((key) => !isQueuedOnly(key)).sort();
    expect(lasting(listed.map(({ key }) => key))).toEqual(lasting(keys));
    checkTiming(() => expect(listed.map(({ key }) => key).sort()).toEqual([...keys].sort()));
    // The key-only listing and the bulk inspection agree.
    const sights: KeySummary[] = [];
    for await (const page of backend.keys?.(prefix) ?? []) sights.push(...page);
    expect(lasting(sights.map(({ key }) => key))).toEqual(lasting(keys));
    checkTiming(() =>
      expect(sights).toEqual(listed.map(({ key, waiting }) => ({ key, isWaitedFor: waiting > 0 }))),
    );
    checkTiming(() => expect(sights).toContainEqual({ key: `${prefix}1`, isWaitedFor: true }));
    const some = ['free', '1', '0'].map((name) => prefix + name);
    const [free, waitedFor, held] = (await backend.inspectAll?.(some)) ?? [];
    expect([free, held?.key, held?.holders.length]).toEqual([null, some[2], 1]);
    checkTiming(() => expect(waitedFor?.waiting).toBe(1));
  }
});
