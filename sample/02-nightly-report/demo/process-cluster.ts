import { randomUUID } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import type { Cleanup } from '../../shared/run-sample.js';
import { deleteKeys } from '../../shared/redis.js';
import { replicaProcesses } from '../../shared/replica-processes.js';
import { withoutPassword } from '../../shared/server.js';
import type { ReplicaEvent } from '../report/event-log.js';
import type { History, Replica, Cluster } from './cluster.js';

/** Startup configuration. Sent over IPC because the URL may contain a password. */
export interface ReplicaConfig {
  readonly name: string;
  readonly prefix: string;
  readonly url: string;
}

const replicaFile = fileURLToPath(import.meta.resolve('./replica.process.js'));

/** Starts four processes that share a lock server. */
export async function startProcessCluster(
  url: string,
  names: readonly string[],
  history: History,
  cleanup: Cleanup,
): Promise<Cluster> {
  const prefix = `nightly-report-${randomUUID().slice(0, 8)}`;
  // ZooKeeper removes unused nodes automatically, and the MongoDB server is temporary.
  if (url.startsWith('redis')) cleanup.add(() => deleteKeys(url, prefix));
  const startProcess = replicaProcesses<ReplicaConfig, ReplicaEvent>(replicaFile, cleanup);
  const start = async (name: string): Promise<Replica> => {
    const { child } = await startProcess({ name, prefix, url }, (event) =>
      history.push({ ...event, replica: name }),
    );
    return { name, resign: () => child.send('resign'), injectFault: () => child.kill('SIGKILL') };
  };
  return {
    title: `four processes, ${withoutPassword(url)}`,
    fault: 'is killed (SIGKILL)',
    replicas: await Promise.all(names.map(start)),
  };
}
