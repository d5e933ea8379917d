import { memory } from 'nestjs-interlock';
import { faulty, type FaultyBackend } from 'nestjs-interlock/testing';
import type { Cleanup } from '../../shared/run-sample.js';
import { startReplica } from './replica.js';
import type { GuardedSeatStore } from '../shop/seat-store.js';
import type { Replica, Cluster } from './cluster.js';

/** Starts three applications in this process. They share only the store and the in-memory backend. */
export async function startEmbeddedCluster(
  store: GuardedSeatStore,
  locked: boolean,
  cleanup: Cleanup,
): Promise<Cluster> {
  const server = memory();
  const start = async (name: string): Promise<Replica & { readonly backend: FaultyBackend }> => {
    const backend = faulty(server);
    const app = await startReplica({ name, prefix: 'ticket-shop', backend, store, locked });
    cleanup.add(() => app.close());
    return { name, url: await app.getUrl(), backend };
  };
  const first = await start('replica-1');
  const second = await start('replica-2');
  const third = await start('replica-3');
  return {
    title: 'embedded: one process, no server',
    replicas: [first, second, third],
    faults: [
      {
        target: third,
        description: 'is partitioned from the lock server',
        // Requests never reach the backend and get no response.
        inject: () => (third.backend.plan = () => 'hang'),
        recover: () => (third.backend.plan = []),
      },
    ],
  };
}
