import type { EtcdServer } from '../servers/etcd-server.js';

/** The entries of those who hold a key or wait for it; a process has one of its own, which goes with its lease. */
export async function etcdLeftovers(server: EtcdServer): Promise<string[]> {
  return (await server.keys('interlock/')).filter((name) => !name.startsWith('interlock/processes/'));
}
