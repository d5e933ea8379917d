import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { Redis } from 'ioredis';
import { checkTiming } from '../../../lib/testing/contract/overload-detector.js';
import { isGrant, type LockBackend } from '../../../lib/spi/lock-backend.js';
import { redis } from '../../../lib/backends/redis/index.js';
import { Locks } from '../../../lib/core/locks.js';
import { checkAclScript, allScripts } from '../../../lib/backends/redis/scripts/redis-script.js';
import { assertUsable, parseInfo } from '../../../lib/backends/redis/servers/redis-server-info.js';
import { listed } from '../../support/backends/listed.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import {
  busy,
  failureOf,
  granted,
  listenTo,
  RedisFixture,
  until,
  untilWoken,
} from '../../support/backends/redis-fixture.js';
import { Tunnel } from '../../support/network/tunnel.js';
import { freePort } from '../../support/network/ports.js';

/** The ACL that docs/backends/redis.md recommends for the prefix `shop`. */
const page = readFileSync(new URL('../../../docs/backends/redis.md', import.meta.url), 'utf8');
const rulesOnPage = /^ACL SETUSER locks on >secret (.+)$/m.exec(page)?.[1] ?? '';

describe('starting on a Redis server', () => {
  let fixture: RedisFixture;
  beforeAll(async () => {
    fixture = await RedisFixture.open();
  });
  afterEach(() => fixture.clear());
  afterAll(() => fixture.close());

  const refusal = async (backend: LockBackend): Promise<string> => {
    const { message, certainty } = await failureOf(fixture.connect(backend));
    // Retryable: a server may come up, and a replica may be promoted.
    expect(certainty).toBe(
      /cannot be reached|it is a read-only replica/.test(message) ? 'unknown' : 'denied',
    );
    return message;
  };

  it('explains a refused connection', async () => {
    const address = `127.0.0.1:${await freePort()}`;
    expect(await refusal(redis(`redis://${address}`))).toBe(
      `Redis at ${address} cannot be reached (connect ECONNREFUSED ${address}): start it, or correct the address given to redis().`,
    );
  });

  it('explains a wrong password without printing it', async () => {
    await fixture.admin.call('ACL', 'SETUSER', 'ann', 'on', '>right', '~*', '&*', '+@all');
    const backend = redis(`redis://ann:wr0ng@127.0.0.1:${fixture.server.port}`);
    const failure: unknown = await fixture.connect(backend).catch((error: unknown) => error);
    expect(String(failure)).toContain('cannot be used: the user name or the password is wrong (WRONGPASS');
    expect(inspect(failure, { depth: 9 })).not.toContain('wr0ng');
  });

  it.each(['SCRIPT', 'INFO', 'EVAL', 'TIME'])('names the missing command %s', async (command) => {
    await using server = await RedisServer.start('--rename-command', command, '');
    const message = await refusal(redis(server.url));
    expect(message).toContain(`cannot be used: it lacks the command ${command}: `);
    expect(message).not.toContain('with args');
  });

  it('explains a missing password', async () => {
    await fixture.admin.config('SET', 'requirepass', 'secret');
    try {
      expect(await refusal(redis(fixture.server.url))).toContain(
        'it requires a password: pass one to redis() (NOAUTH',
      );
    } finally {
      await fixture.admin.config('SET', 'requirepass', '');
    }
  });

  it('explains an ACL that denies scripts', async () => {
    await fixture.admin.call('ACL', 'SETUSER', 'bob', 'on', '>x', '~*', '&*', '+@all', '-@scripting');
    const backend = redis(`redis://bob:x@127.0.0.1:${fixture.server.port}`);
    expect(await refusal(backend)).toContain("cannot be used: the user's ACL does not allow it (NOPERM");
  });

  it('names the commands that the user may not run', async () => {
    const rules = ['on', '>x', '~{trial*', '&interlock:*', '+@all', '-zadd', '-zrange'];
    await fixture.admin.call('ACL', 'SETUSER', 'dan', ...rules);
    expect(await refusal(redis(`redis://dan:x@127.0.0.1:${fixture.server.port}`))).toMatch(
      /cannot be used: the user's ACL does not allow ZADD, ZRANGE, which the locks need\.$/,
    );
    expect(await fixture.names()).toEqual([]);
  });

  it('works with the documented ACL', async () => {
    const rules = ['on', '>x', ...rulesOnPage.replace('{shop', '{trial').split(' ')];
    // as it is before Redis 7
    await fixture.admin.config('SET', 'acl-pubsub-default', 'allchannels');
    await fixture.admin.call('ACL', 'SETUSER', 'fay', ...rules);
    await fixture.admin.config('SET', 'acl-pubsub-default', 'resetchannels');
    const target = redis(`redis://fay:x@127.0.0.1:${fixture.server.port}`);
    const { backend, reports } = await fixture.connect(target);
    for (const claimOptions of [{}, { mode: 'shared' }, { mode: 'permits', of: 2 }] as const) {
      const holder = await granted(backend, fixture.claim(claimOptions));
      const place = await busy(backend, fixture.claim({ queue: true }));
      const listener = listenTo(place);
      expect(await backend.renew([holder])).toEqual(['renewed']);
      expect(await backend.release(holder)).toBe('released');
      expect(await untilWoken(listener)).toBe(1);
      expect(await place.retry()).toHaveProperty('fence');
      expect(await backend.evict('trial:key')).toBe(true);
    }
    expect(await listed(backend, 'trial:')).toEqual([]);
    expect(reports).toEqual([]);
  });

  it('warns and polls if the ACL denies publishing', async () => {
    const rules = ['on', '>x', '~*', '&*', '+@all', '-publish'];
    await fixture.admin.call('ACL', 'SETUSER', 'gus', ...rules);
    const { backend, reports } = await fixture.connect(
      redis(`redis://gus:x@127.0.0.1:${fixture.server.port}`),
    );
    expect(reports.map(({ message }) => message)).toEqual([
      expect.stringContaining(
        'denies publishing to channels "interlock:*", so waiting falls back to polling',
      ),
    ]);
    const holder = await granted(backend, fixture.claim());
    await busy(backend, fixture.claim({ queue: true }));
    expect(await backend.release(holder)).toBe('released');
  });

  it('probes every command that a script uses', () => {
    const used = allScripts.flatMap(({ source }) => [...source.matchAll(/\b(?:call|pcall)\('(\w+)'/g)]);
    const tried = [...checkAclScript.source.matchAll(/\{ '(\w+)'/g)].map(([, command]) => command);
    expect(new Set(tried)).toEqual(new Set(used.map(([, command]) => command)));
  });

  it('reports clock skew', async () => {
    const now = jest
      .spyOn(Date, 'now')
      .mockImplementation(() => performance.timeOrigin + performance.now() - 3_600_000);
    try {
      const { reports } = await fixture.connect();
      expect(reports.map(({ message }) => message)).toEqual([
        expect.stringMatching(
          /^The clock of Redis at .* is 3600 s ahead of the local clock\. Locks are not affected/,
        ),
      ]);
    } finally {
      now.mockRestore();
    }
  });

  it('warns of client settings that cause late resends', async () => {
    const warningsOf = async (options: object): Promise<string[]> => {
      const client = new Redis({ port: fixture.server.port, ...options });
      const { reports, backend } = await fixture.connect(redis(client));
      await backend.stop();
      client.disconnect();
      return reports.map(({ message }) => message);
    };
    expect(await warningsOf({})).toEqual([]);
    expect(await warningsOf({ enableOfflineQueue: true, maxRetriesPerRequest: 3 })).toEqual([]);
    expect(await warningsOf({ maxRetriesPerRequest: null })).toEqual([
      expect.stringContaining(
        'has the setting maxRetriesPerRequest: null: it resends in-flight commands after a reconnect, however late,',
      ),
    ]);
    expect(await warningsOf({ commandTimeout: 500 })).toEqual([
      expect.stringContaining('has the setting commandTimeout: it resends timed-out commands'),
    ]);
    const without = { autoResendUnfulfilledCommands: false };
    expect(await warningsOf({ maxRetriesPerRequest: null, commandTimeout: 500, ...without })).toEqual([]);
  });

  it('refuses a URL beside a cluster, which it would not use', () => {
    expect(() => redis(fixture.server.url, { cluster: [fixture.server.url] })).toThrow(
      'redis() received both a URL and `cluster`; pass only the cluster addresses',
    );
  });

  it('reconnects after a demotion, in case the address leads to the new primary', async () => {
    const next = await RedisServer.start();
    await using tunnel = await Tunnel.to(fixture.server.port);
    const { backend } = await fixture.connect(redis(`redis://127.0.0.1:${tunnel.port}`));
    try {
      tunnel.redirectTo(next.port);
      await fixture.admin.call('REPLICAOF', '127.0.0.1', String(next.port));
      const { message } = await failureOf(backend.claim(fixture.claim()));
      expect(message).toContain('READONLY');
      await until(() => backend.claim(fixture.claim({ key: 'k' })).then(isGrant, () => false), 'a grant');
    } finally {
      await fixture.admin.call('REPLICAOF', 'NO', 'ONE');
      await fixture.stopAll();
      await next.stop();
    }
  });

  it('refuses a database that the server does not have', async () => {
    const client = new Redis({ port: fixture.server.port, db: 99 });
    client.on('error', () => undefined);
    for (const target of [redis(`${fixture.server.url}/99`), redis(client)]) {
      expect(await refusal(target)).toContain(
        'cannot be used: database 99 cannot be selected (ERR DB index is out of range)',
      );
    }
    client.disconnect();
    expect(await fixture.admin.dbsize()).toBe(0);
  });

  it('keeps the locks in the database that the address names', async () => {
    const url = fixture.server.url.replace('redis:', 'valkey:');
    const { backend } = await fixture.connect(redis(`${url}/3`));
    await granted(backend, fixture.claim());
    expect(await fixture.admin.info('keyspace')).toMatch(/db3:keys=2/);
    expect(await fixture.admin.dbsize()).toBe(0);
  });

  it('reaches the same locks by every form of address', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'socket-'));
    const path = join(folder, 'redis');
    await using server = await RedisServer.start('--unixsocket', path);
    try {
      const claim = fixture.claim();
      await granted((await fixture.connect(redis(server.url))).backend, claim);
      const { port } = server;
      for (const address of [
        `127.0.0.1:${port}`,
        { host: '127.0.0.1', port },
        path,
        `unix://${path}`,
        { path },
      ]) {
        const { backend } = await fixture.connect(redis(address));
        expect(isGrant(await backend.claim(fixture.claim({ key: claim.key })))).toBe(false);
      }
    } finally {
      await fixture.clear();
      await rm(folder, { recursive: true });
    }
  });

  it.each([{ socket: { host: '127.0.0.1' } }, { database: 2 }])(
    'refuses the node-redis option in %j, which ioredis would ignore',
    (options) => {
      expect(() => redis(fixture.server.url, options)).toThrow(/has no option \w+: use .* host, port and db/);
    },
  );

  it('grants nothing after reconnecting to a server that lacks the database', async () => {
    await using next = await RedisServer.start('--databases', '2');
    await using tunnel = await Tunnel.to(fixture.server.port);
    const { backend, reports } = await fixture.connect(redis(`redis://127.0.0.1:${tunnel.port}/3`));
    tunnel.redirectTo(next.port);
    tunnel.heal();
    await until(() => reports.length > 0, 'the report');
    for (let tries = 0; tries < 20; tries++) {
      await failureOf(backend.claim(fixture.claim()));
      await sleep(20);
    }
    expect(reports.map(({ message }) => message)).toContainEqual(
      expect.stringContaining('ERR DB index is out of range'),
    );
    expect(await next.call('DBSIZE')).toBe(0);
    tunnel.redirectTo(fixture.server.port);
    await until(() => backend.claim(fixture.claim({ key: 'k' })).then(isGrant, () => false), 'a grant');
  });

  it.each([
    ['redis://h:1/staging', {}, 'ends in an invalid database number'],
    ['redis://h:1/2/3', {}, 'ends in an invalid database number'],
    ['redis:///run/redis.sock', {}, 'or { path } for a Unix socket'],
    [{ db: Number(undefined) }, undefined, 'db is NaN; pass a database number to redis(), or omit it'],
    [{ socket: { host: 'h' } }, undefined, 'has no option socket'],
    [{ host: 'h', database: 3 }, undefined, 'has no option database'],
    [{ cluster: 'redis://h:1/2' }, undefined, 'a cluster only has database 0'],
    [{ cluster: ['redis://h:1/2'] }, undefined, 'a cluster only has database 0'],
    [{ cluster: ['redis://h:1'], redisOptions: { db: 2 } }, undefined, 'a cluster only has database 0'],
  ])('rejects %j, which would be partly ignored', (target, options, why) => {
    expect(() => redis(target as string, options)).toThrow(why);
  });

  it('explains that the server is a replica', async () => {
    await fixture.admin.call('REPLICAOF', '127.0.0.1', '1');
    try {
      expect(await refusal(redis(fixture.server.url))).toContain(
        'cannot be used: it is a read-only replica: connect to the primary.',
      );
    } finally {
      await fixture.admin.call('REPLICAOF', 'NO', 'ONE');
    }
  });

  it("waits for a replica's promotion, and otherwise reports its role", async () => {
    await fixture.admin.call('REPLICAOF', '127.0.0.1', '1');
    const start = async (startTimeout: '300ms' | '60s'): Promise<boolean> => {
      const locks = new Locks(redis(fixture.server.url), { prefix: 'interlock', startTimeout });
      try {
        return await locks.using('key', () => true);
      } finally {
        await locks.stop();
      }
    };
    try {
      await expect(start('300ms')).rejects.toThrow('it is a read-only replica: connect to the primary.');
      const starting = start('60s');
      await sleep(200);
      await fixture.admin.call('REPLICAOF', 'NO', 'ONE');
      expect(await starting).toBe(true);
    } finally {
      await fixture.admin.call('REPLICAOF', 'NO', 'ONE');
    }
  });

  it('fails within five seconds when the server does not answer', async () => {
    fixture.server.freeze();
    const startMs = performance.now();
    try {
      expect(await refusal(redis(fixture.server.url))).toContain(
        'cannot be reached (no response within 5000 ms)',
      );
      checkTiming(() => expect(performance.now() - startMs).toBeLessThan(20_000));
    } finally {
      fixture.server.thaw();
    }
  });

  it('refuses a closed client', async () => {
    const closed = new Redis({ port: fixture.server.port, lazyConnect: true });
    await closed.connect();
    closed.disconnect();
    await until(() => closed.status === 'end', 'the end');
    expect(await refusal(redis(closed))).toContain('the supplied client is closed');
  });

  it('rejects an unsupported client instead of defaulting to localhost', () => {
    const foreign = { connect: () => undefined, evalSha: () => undefined };
    expect(() => redis(foreign)).toThrow(
      'redis() received an unsupported client; pass an ioredis Redis or Cluster, a node-redis client from `createClient`, `createCluster` or `createSentinel`, or the server address.',
    );
  });

  it('refuses a node of a cluster, a Sentinel and a version that is too old', () => {
    const check = (facts: object) => () => {
      const all = { redis_version: '7.0.15', redis_mode: 'standalone', role: 'master', ...facts };
      const text = Object.entries(all)
        .map(([name, value]) => `${name}:${value}`)
        .join('\r\n');
      assertUsable(parseInfo(text), 'here', 'standalone');
    };
    expect(check({})).not.toThrow();
    expect(check({ redis_version: '6.2.0' })).not.toThrow();
    expect(check({ redis_version: '6.0.16' })).toThrow(
      'Redis at here cannot be used: its version is 6.0.16, but 6.2 or newer is required',
    );
    expect(check({ redis_version: '5.0.14' })).toThrow('its version is 5.0.14');
    expect(check({ redis_mode: 'cluster' })).toThrow('it is a cluster node');
    expect(check({ redis_mode: 'sentinel' })).toThrow('it is a Sentinel');
  });

  it('warns of an eviction policy', async () => {
    await fixture.admin.config('SET', 'maxmemory', '1gb', 'maxmemory-policy', 'volatile-lru');
    try {
      const { reports } = await fixture.connect();
      expect(reports.map(({ message }) => message)).toEqual([
        expect.stringContaining('may evict locks when its memory is full (maxmemory-policy volatile-lru)'),
      ]);
    } finally {
      await fixture.admin.config('SET', 'maxmemory', '0', 'maxmemory-policy', 'noeviction');
    }
  });

  it('warns and polls if the ACL denies subscribing', async () => {
    await fixture.admin.call('ACL', 'SETUSER', 'eve', 'on', '>x', '~*', 'resetchannels', '+@all');
    const { backend, reports } = await fixture.connect(
      redis(`redis://eve:x@127.0.0.1:${fixture.server.port}`),
    );
    expect(reports.map(({ message }) => message)).toEqual([
      expect.stringContaining('denies publishing to channels "interlock:*"'),
      expect.stringContaining(
        'denies subscribing to channels "interlock:*", so waiting falls back to polling',
      ),
    ]);
    const holder = await granted(backend, fixture.claim());
    const place = await busy(backend, fixture.claim({ queue: true }));
    expect(await backend.release(holder)).toBe('released');
    expect(await place.retry()).toHaveProperty('fence');
  });

  it('reports "not running" before start and after stop', async () => {
    const backend = redis(fixture.server.url);
    expect((await failureOf(backend.claim(fixture.claim()))).message).toContain('is not running');
    await fixture.connect(backend);
    await backend.stop();
    expect((await failureOf(backend.inspect('trial:key'))).message).toContain('is not running');
    expect(await backend.nodes()).toMatchObject([{ state: 'down' }]);
    await backend.stop();
  });
});
