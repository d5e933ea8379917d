import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { redis } from '../../../lib/backends/redis/index.js';
import type { NodeHealth } from '../../../lib/spi/lock-backend.js';
import { BackendFixture } from '../../support/backends/backend-fixture.js';
import { Certificate } from '../../support/servers/certificate.js';
import { clusterWithNames, TLS_PORTS_ABOVE as TLS } from '../../support/servers/cluster-with-names.js';
import type { RedisClusterTopology } from '../../support/servers/redis-cluster.js';
import { granted, until } from '../../support/backends/redis-fixture.js';

describe('a cluster whose nodes announce their names', () => {
  const fixture = new BackendFixture();
  let certificate: Certificate;
  let topology: RedisClusterTopology;
  beforeAll(async () => {
    certificate = await Certificate.issue('DNS:localhost');
    topology = await clusterWithNames(certificate);
  });
  afterEach(() => fixture.stopAll());
  afterAll(async () => {
    await topology.stop();
    await certificate.remove();
  });

  it.each(['redis', 'rediss'])('lists each node once, by name, over %s://', async (scheme) => {
    const add = scheme === 'rediss' ? TLS : 0;
    const [first] = topology.servers;
    const { backend } = await fixture.start(
      redis({
        cluster: [`${scheme}://localhost:${first!.port + add}`],
        ...(add && { redisOptions: { tls: { ca: await certificate.read() } } }),
      }),
    );
    for (let n = 0; n < 9; n++) await granted(backend, fixture.claim({ key: `${scheme}:${n}` }));
    const notified = (nodes: readonly NodeHealth[]): string[] =>
      nodes.map(({ node, state, error }) => `${node} ${error ?? state}`).sort();
    const all = topology.servers.map(({ port }) => port + add);
    expect(notified(await backend.nodes())).toEqual(all.map((port) => `localhost:${port} up`).sort());

    const primaries = await topology.primaries();
    const replica = topology.servers.find((server) => !primaries.includes(server));
    await replica!.kill();
    const name = `localhost:${replica!.port + add}`;
    const isTold = async (): Promise<boolean> =>
      (await backend.nodes()).some(({ node, state }) => node === name && state === 'down');
    await until(isTold, 'the dead one is told by its name');
    expect(await backend.nodes()).toHaveLength(all.length);
    await topology.heal();
  });
});
