import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Claim, LockBackend } from '../../../lib/spi/lock-backend.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { MysqlFixture } from '../../support/backends/mysql-fixture.js';
import { PostgresFixture } from '../../support/backends/postgres-fixture.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  until,
  untilWoken,
} from '../../support/backends/redis-fixture.js';
import { MysqlProxyConnection, PostgresProxyConnection } from '../../support/network/sql-protocol.js';
import { nth, FaultProxy, type ProxyProtocol } from '../../support/network/fault-proxy.js';

interface Database {
  readonly name: string;
  readonly kind: ProxyProtocol;
  open(): Promise<PostgresFixture | MysqlFixture>;
  backend(port: number): LockBackend;
}

const POSTGRES: Database = {
  name: 'PostgreSQL',
  kind: PostgresProxyConnection,
  open: () => PostgresFixture.open(),
  backend: (port) => postgres(`postgres://postgres@127.0.0.1:${port}/postgres`, { schema: 'public' }),
};
const MARIADB: Database = {
  name: 'MariaDB',
  kind: MysqlProxyConnection,
  open: () => MysqlFixture.open(),
  backend: (port) => mysql(`mysql://root@127.0.0.1:${port}/locks`),
};

describe.each([POSTGRES, MARIADB])('a fault proxy to $name', ({ name, kind, open, backend }) => {
  let trial: PostgresFixture | MysqlFixture;
  let wire: FaultProxy;
  beforeAll(async () => {
    trial = await open();
  });
  beforeEach(async () => {
    wire = await FaultProxy.to(trial.server.port, Math.random, kind);
  });
  afterEach(async () => {
    await trial.stopAll();
    await wire.stop();
  });
  afterAll(() => trial.close());

  /** Creates the key's row first. */
  const known = async (locks: LockBackend, key: string): Promise<Claim> => {
    await locks.release(await granted(locks, trial.claim({ key })));
    return trial.claim({ key });
  };

  it('drops the response to the nth matching statement after it has run', async () => {
    const { backend: locks } = await trial.connect(backend(wire.port));
    const claims = [await known(locks, 'trial:first'), await known(locks, 'trial:second')] as const;
    const [, claim] = claims;
    const lost = wire.loseReply(nth(2, (names) => names.some((word) => word.includes('_claim_'))));
    const first = await granted(locks, claims[0]);
    expect(await failureOf(locks.claim(claim))).toMatchObject({ certainty: 'unknown' });
    await lost.arrived;
    const [holder] = (await locks.inspect(claim.key))?.holders ?? [];
    expect(holder?.owner).toBe(claim.owner);
    expect(await locks.release(first)).toBe('released');
  });

  it('counts statements', async () => {
    const { backend: locks } = await trial.connect(backend(wire.port));
    const claim = await known(locks, 'trial:counted');
    const before = wire.commands;
    const grant = await granted(locks, claim);
    await locks.renew([grant]);
    await locks.release(grant);
    expect(wire.commands - before).toBe(3);
  });

  if (name !== 'PostgreSQL') return;

  it('sees one statement for the release of a contended lock, and one for its notification', async () => {
    const { backend: near } = await trial.connect();
    const { backend: far } = await trial.connect(backend(wire.port));
    const grant = await granted(far, await known(far, 'trial:awaited'));
    const ear = listenTo(await busy(near, trial.claim({ key: 'trial:awaited', queue: true })));
    // Within 1 ms of the grant, the release would try the fast path first.
    await sleep(5);
    const before = wire.commands;
    expect(await far.release(grant)).toBe('released');
    expect(wire.commands - before).toBe(2);
    await untilWoken(ear);
  });

  it('sees two statements for the first claim of a held key, and one for each later claim', async () => {
    const { backend: near } = await trial.connect();
    const { backend: far } = await trial.connect(backend(wire.port));
    const claim = await known(far, 'trial:taken');
    await granted(near, trial.claim({ key: claim.key }));
    const counts: number[] = [];
    for (let n = 0; n < 3; n++) {
      const before = wire.commands;
      await busy(far, trial.claim({ key: claim.key }));
      counts.push(wire.commands - before);
    }
    expect(counts).toEqual([2, 1, 1]);
  });

  it('can drop notifications only', async () => {
    const { backend: near } = await trial.connect();
    const { backend: far } = await trial.connect(backend(wire.port));
    const hintsOf = async (key: string): Promise<{ hints: number }> => {
      const grant = await granted(near, trial.claim({ key }));
      const hints = listenTo(await busy(far, trial.claim({ key, queue: true })));
      await near.release(grant);
      return hints;
    };
    const heard = await hintsOf('trial:heard');
    await until(() => heard.hints > 0, 'a hint');
    wire.dropsNotifications = true;
    const unheard = await hintsOf('trial:unheard');
    await until(() => wire.droppedNotifications > 0, 'a notification that is kept back');
    wire.dropsNotifications = false;
    const after = await hintsOf('trial:after');
    await until(() => after.hints > 0, 'a hint');
    expect(unheard.hints).toBe(0);
  });
});
