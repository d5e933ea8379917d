import { postgres } from '../../../lib/backends/postgres/index.js';
import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import { ASKING, PostgresServer } from '../servers/postgres-server.js';

/** One PostgreSQL server, and backends on it. */
export class PostgresFixture extends BackendFixture {
  private constructor(readonly server: PostgresServer) {
    super();
  }

  static async open(...settings: string[]): Promise<PostgresFixture> {
    return new PostgresFixture(await PostgresServer.start(...settings));
  }

  connect(backend: LockBackend = postgres(this.server.url, { schema: 'public' })): Promise<Client> {
    return this.start(backend);
  }

  async close(): Promise<void> {
    await this.stopAll();
    await this.server.stop();
  }

  /** Counts the server's connections, excluding the observer's, which may still be closing from an earlier call. */
  async connections(): Promise<number> {
    const [row] = await this.server.query(
      `SELECT count(*)::integer AS n FROM pg_stat_activity WHERE backend_type = 'client backend' AND application_name <> '${ASKING}'`,
    );
    return Number(row?.['n']);
  }
}
