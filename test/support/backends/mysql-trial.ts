import type { LockBackend } from '../../../lib/spi/lock-backend.js';
import { mysql } from '../../../lib/backends/mysql/index.js';
import { BackendTrial, type Client } from './backend-trial.js';
import { MariadbServer } from '../servers/mariadb-server.js';
import type { MysqlByUrl } from '../servers/mysql-by-url.js';
import { queryMysql } from '../servers/mysql-database.js';

const ASKING = 'asking';

/** One MariaDB or MySQL server, and backends on it. */
export class MysqlTrial extends BackendTrial {
  private canAsk = false;

  constructor(readonly server: MariadbServer | MysqlByUrl) {
    super();
  }

  static async open(...settings: string[]): Promise<MysqlTrial> {
    return new MysqlTrial(await MariadbServer.start(...settings));
  }

  connect(backend: LockBackend = mysql(this.server.url)): Promise<Client> {
    return this.start(backend);
  }

  async close(): Promise<void> {
    await this.stopAll();
    await this.server.stop();
  }

  /** How many connections there are to the server, apart from those that ask: one may still be ending when the next comes. */
  async connections(): Promise<number> {
    if (!this.canAsk) {
      await this.server.query(`CREATE USER ${ASKING}`);
      await this.server.query(`GRANT PROCESS ON *.* TO ${ASKING}`);
      this.canAsk = true;
    }
    const [row] = await queryMysql(
      this.server.urlOf(ASKING, 'information_schema'),
      `SELECT COUNT(*) AS n FROM processlist WHERE user <> '${ASKING}' AND host <> ''`,
    );
    return Number(row?.['n']);
  }
}
