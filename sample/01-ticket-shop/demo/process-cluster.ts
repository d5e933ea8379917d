import { randomUUID } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { Cleanup } from '../../shared/run-sample.js';
import { deleteKeys } from '../../shared/redis.js';
import { replicaProcesses } from '../../shared/replica-processes.js';
import { withoutPassword } from '../../shared/server.js';
import { serveStore } from '../shop/remote-seat-store.js';
import type { GuardedSeatStore } from '../shop/seat-store.js';
import type { Cluster, Fault } from './cluster.js';

/** Startup configuration. Sent over IPC because a URL may contain a password. */
export interface ReplicaConfig {
  readonly name: string;
  readonly prefix: string;
  /** A single server, or the nodes of a Redlock quorum. */
  readonly serverUrls: readonly string[];
  readonly storeUrl: string;
  readonly locked: boolean;
}

const replicaFile = fileURLToPath(import.meta.resolve('./replica.process.js'));

/** Starts three processes that share a lock server or a Redlock quorum. */
export async function startProcessCluster(
  serverUrls: readonly string[],
  store: GuardedSeatStore,
  locked: boolean,
  cleanup: Cleanup,
): Promise<Cluster> {
  const { url: storeUrl, server } = await serveStore(store);
  cleanup.add(() => {
    server.close();
    server.closeAllConnections();
  });
  const prefix = `ticket-shop-${randomUUID().slice(0, 8)}`;
  // Redlock, etcd and MongoDB servers are always temporary, so their keys need no cleanup.
  const [serverUrl = '', ...others] = serverUrls;
  if (others.length === 0 && !/^(etcd|mongodb):/.test(serverUrl))
    cleanup.add(() => deleteKeys(serverUrl, prefix));

  const startProcess = replicaProcesses<ReplicaConfig>(replicaFile, cleanup);
  const start = async (name: string) => {
    const { child, ready } = await startProcess<string>({ name, prefix, serverUrls, storeUrl, locked });
    return { name, url: ready, child };
  };
  const [first, second, third] = await Promise.all([
    start('replica-1'),
    start('replica-2'),
    start('replica-3'),
  ]);
  const kill: Fault = {
    target: third,
    description: 'is killed (SIGKILL)',
    inject: () => third.child.kill('SIGKILL'),
  };
  const suspend: Fault = {
    target: second,
    description: 'is suspended (SIGSTOP)',
    inject: () => second.child.kill('SIGSTOP'),
    recover: () => second.child.kill('SIGCONT'),
  };
  return {
    title: `three processes, ${serverUrls.map(withoutPassword).join(', ')}`,
    replicas: [first, second, third],
    ...(process.platform === 'win32'
      ? { faults: [kill], skippedFault: 'No replica is suspended, because Windows has no SIGSTOP.' }
      : { faults: [kill, suspend] }),
  };
}
