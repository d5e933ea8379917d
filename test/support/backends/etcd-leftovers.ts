import type { EtcdServer } from '../servers/etcd-server.js';

/** Lists the entries of holders and waiters, excluding the per-process entries that expire with their leases. */
export async function etcdLeftovers(server: EtcdServer): Promise<string[]> {
  return (await server.keys('interlock/')).filter((name) => !name.startsWith('interlock/processes/'));
}
