import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { Grant } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { emulate, type Dialect } from '../../support/backends/dialect.js';
import { listed } from '../../support/backends/listed.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { failureOf, granted, RedisFixture, until, waitFor } from '../../support/backends/redis-fixture.js';

it('warns if the server ignores min-replicas-to-write for scripts', async () => {
  const fixture = await RedisFixture.open('--min-replicas-to-write', '1');
  const warningsOf = async (version: string): Promise<string[]> => {
    const info = (text: string): string => text.replace(/redis_version:.*/, `redis_version:${version}`);
    await using wire = await emulate({ info }, fixture.server.port);
    const { backend, reports } = await fixture.connect(redis(wire.url));
    await backend.stop();
    return reports.map(({ message }) => message);
  };
  try {
    expect(await warningsOf('6.2.6')).toEqual([
      expect.stringContaining(
        'min-replicas-to-write applies to scripts only from version 6.2.7, and the server runs 6.2.6.',
      ),
    ]);
    for (const version of ['6.2.7', '7.0.0', '8.2.1']) expect(await warningsOf(version)).toEqual([]);
  } finally {
    await fixture.close();
  }
});

describe('a cluster behind one address', () => {
  let server: RedisServer;
  const fixture = new BackendFixture();
  beforeAll(async () => {
    server = await RedisServer.start('--cluster-enabled', 'yes');
    await server.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16_383);
    const isWell = async (): Promise<boolean> =>
      String(await server.call('CLUSTER', 'INFO')).includes('cluster_state:ok');
    await until(isWell, 'the cluster is well');
  });
  afterEach(async () => {
    await fixture.stopAll();
    await server.call('FLUSHALL');
  });
  afterAll(() => server.stop());

  /** Reports standalone mode and never redirects. */
  const info = (text: string): string => text.replace('redis_mode:cluster', 'redis_mode:standalone');
  const withoutKeys = ([command, , keyCount]: readonly string[]): string | undefined =>
    command?.startsWith('eval') && keyCount === '0'
      ? 'ERR Lua scripts without any input keys are not supported.'
      : undefined;

  it.each<[string, Dialect]>([
    ['scripts with keys of two slots', { info }],
    ['scripts without keys either', { info, refusal: withoutKeys }],
  ])('supports locks although it accepts no %s', async (_, dialect) => {
    await using wire = await emulate(dialect, server.port);
    const { backend, reports } = await fixture.start(redis(wire.url));
    const grants = [];
    for (let n = 0; n < 5; n++) {
      for (const claimOptions of [{}, { mode: 'shared' }, { mode: 'permits', of: 2 }] as const)
        grants.push(
          await granted(backend, fixture.claim({ key: `trial:${claimOptions.mode}:${n}`, ...claimOptions })),
        );
    }
    expect(await backend.renew(grants)).toEqual(grants.map(() => 'renewed'));
    const [first] = grants;
    const next = waitFor(backend, fixture.claim({ key: 'trial:undefined:0', queue: true }));
    expect(await backend.release(first as Grant)).toBe('released');
    expect((await next).fence).toBeGreaterThan(first?.fence ?? 0n);
    expect(await listed(backend, 'trial:')).toHaveLength(grants.length);
    expect(reports).toEqual([]);
  });

  it('names the missing ACL pattern if that prevents detection', async () => {
    const rules = ['on', '>x', '&*', '+@all'];
    await server.call('ACL', 'SETUSER', 'ann', ...rules, '~{trial*');
    await using wire = await emulate({ info }, server.port);
    const url = wire.url.replace('//', '//ann:x@');
    const { backend } = await fixture.start(redis(url));
    const { certainty, message } = await failureOf(backend.claim(fixture.claim()));
    expect(message).toContain("add the key pattern ~{#* to the user's ACL (CROSSSLOT");
    expect(certainty).toBe('denied');
    await server.call('ACL', 'SETUSER', 'ann', '~{#*');
    await granted((await fixture.start(redis(url))).backend, fixture.claim());
  });

  it('is rejected at startup if scripts cannot access undeclared keys', async () => {
    const refusal = ([command, source]: readonly string[]): string | undefined =>
      command === 'eval' && source?.includes(':held')
        ? 'ERR script tried accessing undeclared key'
        : undefined;
    await using wire = await emulate({ info, refusal }, server.port);
    const { certainty, message } = await failureOf(fixture.start(redis(wire.url)));
    expect(message).toContain(
      'its scripts cannot access the keys of a lock (ERR script tried accessing undeclared key)',
    );
    expect(certainty).toBe('denied');
  });
});
