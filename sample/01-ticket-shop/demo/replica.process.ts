/** Entry point of a replica process. It communicates with its parent over IPC and exits with it. */
import 'reflect-metadata';
import { once } from 'node:events';
import type { LockBackend } from 'nestjs-interlock';
import { etcd } from 'nestjs-interlock/etcd';
import { mongodb } from 'nestjs-interlock/mongodb';
import { redis, redlock } from 'nestjs-interlock/redis';
import { RemoteSeatStore } from '../shop/remote-seat-store.js';
import type { Message } from '../../shared/replica-processes.js';
import type { ReplicaConfig } from './process-cluster.js';
import { startReplica } from './replica.js';

// Ctrl-C signals the whole process group. Let the parent run the shutdown, so locks are released first.
process.on('SIGINT', () => undefined);

const parentDisconnected = once(process, 'disconnect');

const [config] = (await once(process, 'message')) as [ReplicaConfig];
const { name, prefix, serverUrls, storeUrl, locked } = config;

function backendOf([url = '', ...others]: readonly string[]): LockBackend {
  if (others.length > 0) return redlock({ nodes: serverUrls, durable: true });
  if (url.startsWith('mongodb:')) return mongodb(url);
  return url.startsWith('etcd:') ? etcd(url) : redis(url);
}

const app = await startReplica({
  name,
  prefix,
  backend: backendOf(serverUrls),
  store: new RemoteSeatStore(storeUrl),
  locked,
});
process.send?.({ ready: await app.getUrl() } satisfies Message<string>);

await parentDisconnected;
// Requests aborted by the shutdown are expected, so do not log them.
app.useLogger(false);
await app.close();
process.exit();
