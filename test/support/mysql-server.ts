import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { program, TEMPLATE } from '../../scripts/mysql.mjs';
import { DatabaseServer, scratchFolder } from './database-server.js';
import { freePort } from './ports.js';
import { queryMysql } from './mysql-database.js';

/** It lies in the checkout, where another user may not read. */
const USER = 'root';

/** The MySQL that `scripts/mysql.mjs` has fetched, on a free port and in a scratch folder. */
export class MysqlServer extends DatabaseServer {
  static async start(): Promise<MysqlServer> {
    const folder = await scratchFolder('mysql', USER);
    await cp(TEMPLATE, join(folder, 'data'), { recursive: true });
    const server = new MysqlServer(await freePort(), folder, USER);
    await server.boot();
    return server;
  }

  get url(): string {
    return `mysql://root@${this.address}/mysql`;
  }

  protected command(more: readonly string[]): [string, ...string[]] {
    return [
      ...program(),
      `--datadir=${join(this.folder, 'data')}`,
      `--socket=${join(this.folder, 'socket')}`,
      `--port=${this.port}`,
      '--bind-address=127.0.0.1',
      '--secure-file-priv=',
      '--mysqlx=OFF',
      '--max-connections=300',
      '--innodb-buffer-pool-size=64M',
      '--innodb-redo-log-capacity=8M',
      '--innodb-flush-log-at-trx-commit=2',
      ...more,
    ];
  }

  protected greet(): Promise<unknown> {
    return queryMysql(this.url, 'SELECT 1');
  }
}
