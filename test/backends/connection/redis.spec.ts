import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { redis } from '../../../lib/backends/redis/index.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { useLock } from './start-backend.js';

let server: RedisServer;
beforeAll(async () => {
  server = await RedisServer.start();
  await server.call('ACL', 'SETUSER', 'ann', 'on', '>right', '~*', '&*', '+@all');
});
afterAll(() => server.stop());

it.each(['ann', 'ann:stale'])(
  'prefers the password option to the credentials %s in the URL',
  async (login) => {
    expect(await useLock(redis(`redis://${login}@${server.address}`, { password: 'right' }))).toBe('');
  },
);

it("falls back to the URL's password, with a warning, if only that works", async () => {
  const backend = redis(`redis://ann:right@${server.address}`, { password: 'stale' });
  expect(await useLock(backend)).toContain('the credentials in the URL are used');
});

it("keeps the locks in the URL's database, and warns of a conflicting option", async () => {
  const warnings = await useLock(redis(`${server.url}/2`, { db: 3 }), async () => {
    expect(await server.call('INFO', 'keyspace')).toContain('db2:');
  });
  expect(warnings).toContain('ignores `db`');
});

it('warns that a blank db selects database 0, unless the URL names one', async () => {
  const options = { db: '' as never, connectTimeout: '', family: ' ' };
  expect(await useLock(redis(server.url, options))).toMatch(/^db is blank.*$/);
  expect(await useLock(redis(`${server.url}/2`, options))).toBe('');
});

it('warns of each ignored option beside a client', async () => {
  const [client, options] = [new Redis(server.url), { prefix: 'shop', db: 2, replicas: 0 }];
  const warnings = await useLock(redis(client, options)).finally(() => client.disconnect());
  expect(warnings.match(/(?<=ignores `)\w+/g)).toEqual(['prefix', 'db']);
});

it('warns of a client with the shape of ioredis 4', async () => {
  const client = Object.assign(new Redis(server.url), { isCluster: undefined as never });
  expect(await useLock(redis(client as Redis)).finally(() => client.disconnect())).toContain(
    'ioredis is older',
  );
});

it('rejects a client with the shape of redis 4', () => {
  expect(() => redis({ isOpen: false, connect: () => undefined })).toThrow('redis 4, which is too old');
});
