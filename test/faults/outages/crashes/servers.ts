/** The servers that a run can kill and pause. They keep their data. */
import { MariadbServer } from '../../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import type { ClientName } from '../../stalls/clients.js';
import type { CrashServerName } from '../plan.js';

export interface CrashServer {
  readonly port: number;
  readonly url: string;
  freeze(): void | Promise<void>;
  thaw(): void | Promise<void>;
  kill(): Promise<void>;
  restart(): Promise<void>;
  stop(): Promise<void>;
}

export const CRASH_SERVERS: Record<CrashServerName, { start(): Promise<CrashServer>; client: ClientName }> = {
  // The machine does not crash, so a write is safe without fsync. `everysec` may postpone the write itself.
  redis: {
    start: () => RedisServer.start('--appendonly', 'yes', '--appendfsync', 'no'),
    client: 'a Redis URL',
  },
  postgres: { start: () => PostgresServer.start('max_connections=300'), client: 'a PostgreSQL URL' },
  mariadb: {
    start: () => MariadbServer.start('--max-connections=300', '--max-connect-errors=1000000'),
    client: 'a MySQL URL',
  },
};
