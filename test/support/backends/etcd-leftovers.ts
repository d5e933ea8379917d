import type { EtcdServer } from '../servers/etcd-server.js';

/** Lists the entries of holders and waiters, excluding documents and the per-process entries. */
export async function etcdLeftovers(server: EtcdServer): Promise<string[]> {
  return (await server.keys('interlock/')).filter(
    (name) => !/^interlock\/(processes|~documents)\//.test(name),
  );
}
