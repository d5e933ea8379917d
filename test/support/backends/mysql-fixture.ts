import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { BackendFixture, type Client } from './backend-fixture.js';
import { MariadbServer } from '../servers/mariadb-server.js';
import type { MysqlByUrl } from '../servers/mysql-by-url.js';
import { queryMysql } from '../servers/mysql-database.js';

const OBSERVER = 'asking';

/** One MariaDB or MySQL server, and backends on it. */
export class MysqlFixture extends BackendFixture {
  private hasObserver = false;

  constructor(readonly server: MariadbServer | MysqlByUrl) {
    super();
  }

  static async open(...settings: string[]): Promise<MysqlFixture> {
    return new MysqlFixture(await MariadbServer.start(...settings));
  }

  connect(backend: LockBackend = mysql(this.server.url)): Promise<Client> {
    return this.start(backend);
  }

  async close(): Promise<void> {
    await this.stopAll();
    await this.server.stop();
  }

  /** Counts the server's connections, excluding the observer's, which may still be closing from an earlier call. */
  async connections(): Promise<number> {
    if (!this.hasObserver) {
      await this.server.query(`CREATE USER ${OBSERVER}`);
      await this.server.query(`GRANT PROCESS ON *.* TO ${OBSERVER}`);
      this.hasObserver = true;
    }
    const [row] = await queryMysql(
      this.server.urlOf(OBSERVER, 'information_schema'),
      `SELECT COUNT(*) AS n FROM processlist WHERE user <> '${OBSERVER}' AND host <> '' AND command <> 'Daemon'`,
    );
    return Number(row?.['n']);
  }
}
