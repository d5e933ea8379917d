/** Applications renew a token, as for ElastiCache IAM and Azure Entra, by assigning it to the options of their client. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { createClient, createSentinel } from 'redis';
import { redis } from '../../../lib/backends/redis/index.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { freeClusterPort } from '../../support/network/ports.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { until, untilReady } from '../../support/until.js';

const username = 'app';
const ignore = (): void => undefined;

describe('the connections derived from a supplied client log in with its current credentials', () => {
  const fixture = new BackendFixture();
  const closers: (() => void)[] = [];
  let server: RedisServer;
  let sentinel: RedisServer;
  let sentinels: { host: string; port: number }[];
  beforeAll(async () => {
    server = await RedisServer.start();
    const file = [`sentinel monitor locks 127.0.0.1 ${server.port} 1`];
    sentinel = await RedisServer.launch({ settings: ['--sentinel'], file });
    sentinels = [{ host: '127.0.0.1', port: sentinel.port }];
  });
  afterEach(async () => {
    await fixture.stopAll();
    for (const close of closers.splice(0)) close();
  });
  afterAll(() => Promise.all([server.stop(), sentinel.stop()]));

  const setToken = (node: RedisServer, token: string): Promise<unknown> =>
    node.call('ACL', 'SETUSER', username, 'on', 'resetpass', `>${token}`, '~*', '&*', '+@all');

  function untilSubscribed(node: RedisServer, count: number): Promise<void> {
    const list = async (): Promise<string> => String(await node.call('CLIENT', 'LIST', 'TYPE', 'pubsub'));
    return until(async () => (await list()).split(`user=${username} `).length > count, 'the subscriptions');
  }

  /** Ends the subscriptions once the first token has expired, and waits until as many are back. */
  async function expectToResubscribe(node: RedisServer, token = 'second'): Promise<void> {
    await setToken(node, token);
    const ended = Number(await node.call('CLIENT', 'KILL', 'TYPE', 'pubsub', 'USER', username));
    expect(ended).toBeGreaterThan(0);
    await untilSubscribed(node, ended);
  }

  it('with ioredis', async () => {
    await setToken(server, 'first');
    const client = new Redis({ port: server.port, username, password: 'first' });
    closers.push(() => client.disconnect());
    await fixture.start(redis(client));
    client.options.password = 'second';
    await expectToResubscribe(server);
  });

  it('with ioredis and Sentinels', async () => {
    for (const node of [server, sentinel]) await setToken(node, 'first');
    const login = { username, password: 'first', sentinelUsername: username, sentinelPassword: 'first' };
    const client = new Redis({ sentinels, name: 'locks', ...login });
    closers.push(() => client.disconnect());
    await fixture.start(redis(client));
    await untilSubscribed(sentinel, 1);
    Object.assign(client.options, { password: 'second', sentinelPassword: 'third' });
    await expectToResubscribe(sentinel, 'third');
    await expectToResubscribe(server);
  });

  it('with an ioredis cluster, whether the token of the nodes or that of the cluster is renewed', async () => {
    const port = await freeClusterPort();
    await using node = await RedisServer.launch({
      port,
      settings: ['--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'],
    });
    await node.call('CLUSTER', 'ADDSLOTS', ...Array.from({ length: 16_384 }, (_, slot) => slot));
    await untilReady(
      async () => String(await node.call('CLUSTER', 'INFO')).includes('cluster_state:ok'),
      'the cluster',
    );
    await setToken(node, 'first');
    // With RESP3, the subscription would share the connection of the node.
    const redisOptions = { username, password: 'first', protocol: 2 } as const;
    const client = new Cluster([{ host: '127.0.0.1', port }], { redisOptions });
    closers.push(() => client.disconnect());
    await fixture.start(redis(client));
    for (const { options } of client.nodes()) options.password = 'second';
    await expectToResubscribe(node);
    Object.assign(client.options.redisOptions ?? {}, { password: 'third' });
    await expectToResubscribe(node, 'third');
    await fixture.stopAll();
    client.disconnect();
  });

  it('with node-redis, whether its password or its provider is replaced', async () => {
    await setToken(server, 'first');
    const client = createClient({ url: server.url, username, password: 'first' }).on('error', ignore);
    closers.push(() => client.destroy());
    await fixture.start(redis(await client.connect()));
    Object.assign(client.options, { password: 'second' });
    await expectToResubscribe(server);
    Object.assign(client.options, { credentialsProvider: providerOf(() => 'third') });
    await expectToResubscribe(server, 'third');
  });

  it('with node-redis and Sentinels that have a provider', async () => {
    for (const node of [server, sentinel]) await setToken(node, 'first');
    let token = 'first';
    const options = { credentialsProvider: providerOf(() => token) };
    const client = createSentinel({
      name: 'locks',
      sentinelRootNodes: sentinels,
      nodeClientOptions: { ...options },
      sentinelClientOptions: { ...options },
    }).on('error', ignore);
    closers.push(() => void client.destroy());
    await fixture.start(redis(await client.connect()));
    // The client has one of its own.
    await untilSubscribed(sentinel, 2);
    token = 'second';
    await expectToResubscribe(sentinel);
    await expectToResubscribe(server);
  });
});

function providerOf(token: () => string) {
  return {
    type: 'async-credentials-provider',
    credentials: async () => ({ username, password: token() }),
  } as const;
}
