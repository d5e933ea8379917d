import { mysql } from '../../../lib/backends/mysql/index.js';
import { etcd } from '../../../lib/backends/etcd/index.js';
import { memory, MemoryServer } from '../../../lib/backends/memory/index.js';
import { mongodb } from '../../../lib/backends/mongodb/index.js';
import { postgres } from '../../../lib/backends/postgres/index.js';
import { redis, redlock } from '../../../lib/backends/redis/index.js';
import { zookeeper } from '../../../lib/backends/zookeeper/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';

const server = new MemoryServer();

/** Creates a backend from its server's address. Child processes import this without the test servers. */
export const BACKENDS = {
  memory: () => memory({ server }),
  redis: (url) => redis(url),
  redlock: (urls) => redlock({ nodes: urls.split(','), durable: true }),
  postgres: (url) => postgres(url, { schema: 'public' }),
  mysql: (url) => mysql(url),
  mongodb: (url) => mongodb(url),
  zookeeper: (url) => zookeeper(url),
  etcd: (url) => etcd(url),
} satisfies Record<string, (url: string) => LockBackend>;

export type BackendName = keyof typeof BACKENDS;
