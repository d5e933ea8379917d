import type { LockBackend } from '../../../lib/index.js';

/** By URL scheme. Imported on demand, because each driver slows the start of a child process. */
const BACKENDS = {
  redis: async () => (await import('../../../lib/backends/redis/index.js')).redis,
  postgres: async () => (await import('../../support/backends/public-postgres.js')).publicPostgres,
  mysql: async () => (await import('../../../lib/backends/mysql/index.js')).mysql,
  mongodb: async () => (await import('../../../lib/backends/mongodb/index.js')).mongodb,
  zookeeper: async () => (await import('../../../lib/backends/zookeeper/index.js')).zookeeper,
  etcd: async () => (await import('../../../lib/backends/etcd/index.js')).etcd,
};

export async function backendOf(url: string): Promise<LockBackend> {
  const create: (url: string) => LockBackend =
    await BACKENDS[url.split(':', 1)[0] as keyof typeof BACKENDS]();
  return create(url);
}
