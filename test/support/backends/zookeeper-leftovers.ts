import type { ZookeeperServer } from '../servers/zookeeper-server.js';

/** The nodes that hold a key or wait for it; those of the keys are removed by the server. */
export async function zookeeperLeftovers(server: ZookeeperServer): Promise<string[]> {
  return (await server.paths('/interlock')).filter((path) => path.split('/').length > 3);
}
