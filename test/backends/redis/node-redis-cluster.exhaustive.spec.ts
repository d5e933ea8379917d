import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { createCluster } from 'redis';
import { redis, type RedisLockSettings } from '../../../lib/backends/redis/index.js';
import { BackendFixture, type Client } from '../../support/backends/backend-fixture.js';
import { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { granted, until } from '../../support/backends/redis-fixture.js';
import { modes, testMoves } from './cluster-moves.js';

const clusterOf = ({ nodes }: RedisClusterTopology, options: object) =>
  createCluster({ rootNodes: nodes.map((socket) => ({ socket })), ...options });
type ClusterClient = ReturnType<typeof clusterOf>;

describe('locks on a Redis cluster with node-redis', () => {
  const fixture = new BackendFixture();
  const clients: ClusterClient[] = [];
  let topology: RedisClusterTopology;
  beforeAll(async () => {
    topology = await RedisClusterTopology.start();
  });
  afterEach(async () => {
    await fixture.stopAll();
    for (const client of clients.splice(0)) if (client.isOpen) client.destroy();
    await topology.heal();
    for (const primary of await topology.primaries()) await primary.call('FLUSHALL');
  });
  afterAll(() => topology.stop());

  const client = (options: object = {}): ClusterClient => {
    const made = clusterOf(topology, options);
    made.on('error', () => undefined);
    clients.push(made);
    return made;
  };
  const connect = (options?: object, settings?: RedisLockSettings): Promise<Client> =>
    fixture.start(redis(client(options), settings));

  testMoves(fixture, () => topology, connect);

  it('reports all nodes and roles without connections to the replicas', async () => {
    const { backend } = await connect();
    const nodes = await backend.nodes();
    expect(nodes.map(({ role, state }) => `${role} ${state}`).sort()).toEqual([
      ...Array.from({ length: 3 }, () => 'primary up'),
      ...Array.from({ length: 3 }, () => 'replica up'),
    ]);
  });

  it.each([
    { what: 'that reads from replicas', options: { useReplicas: true } },
    { what: 'with as few connections as possible', options: { minimizeConnections: true } },
    { what: 'that speaks RESP2', options: { RESP: 2 } },
  ])('has grants acknowledged with a client $what', async ({ options }) => {
    const { backend, reports } = await connect(options, { replicas: 1 });
    for (const [nth, claimOptions] of [...modes, ...modes, ...modes].entries()) {
      const grant = await granted(backend, fixture.claim({ ...claimOptions, key: `trial:${nth}` }));
      expect(await backend.renew([grant])).toEqual(['renewed']);
      expect(await backend.release(grant)).toBe('released');
    }
    expect(reports).toEqual([]);
  });

  it('leaves the client open and removes its listeners', async () => {
    const mine = client();
    await mine.connect();
    const emitters = [mine, ...(await Promise.all(mine.masters.map((node) => mine.nodeClient(node))))];
    const listeners = (): number[] =>
      emitters.flatMap((emitter) => emitter.eventNames().map((event) => emitter.listenerCount(event)));
    const before = listeners();
    const { backend } = await fixture.start(redis(mine));
    await granted(backend, fixture.claim());
    await backend.stop();
    expect(listeners()).toEqual(before);
    expect(await mine.set('news', 'one')).toBe('OK');
  });

  it('starts while the application is connecting it', async () => {
    const mine = client();
    const connecting = mine.connect();
    const { backend } = await fixture.start(redis(mine));
    await connecting;
    await granted(backend, fixture.claim());
    mine.destroy();
    await until(() => !mine.isOpen, 'the end');
    await expect(backend.claim(fixture.claim())).rejects.toThrow(
      'the application has closed the client that the locks use',
    );
  });
});
