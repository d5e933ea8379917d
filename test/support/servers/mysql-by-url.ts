import { randomBytes } from 'node:crypto';
import { findMysql, mysqlUrl } from '../../../scripts/servers.mjs';
import { MariadbServer } from './mariadb-server.js';
import { MysqlServer } from './mysql-server.js';
import { queryMysql, terminateMysql, wipeMysql, type Rows } from './mysql-database.js';
import { variants } from '../variants.js';

/** A MySQL server, and a database of our own on it. */
export class MysqlByUrl {
  private constructor(
    private readonly given: URL,
    private readonly database: string,
    private readonly stopServer: (() => Promise<void>) | undefined,
  ) {}

  /** @param stopServer when it is ours as well */
  static async start(given: string, stopServer?: () => Promise<void>): Promise<MysqlByUrl> {
    const database = `interlock_${randomBytes(6).toString('hex')}`;
    const server = new MysqlByUrl(new URL(given), database, stopServer);
    await server.query(`CREATE DATABASE ${server.database}`, 'mysql');
    return server;
  }

  get port(): number {
    return Number(this.given.port || 3306);
  }

  get address(): string {
    return `${this.given.hostname}:${this.port}`;
  }

  get url(): string {
    return this.with(this.database);
  }

  /** @param user with the password, as in `ann:secret`; 'root' for the user whom the URL names */
  urlOf(user: string, database = this.database): string {
    const url = new URL(this.with(database));
    if (user !== 'root') [url.username = '', url.password = ''] = user.split(':');
    return url.href;
  }

  query(sql: string, database = this.database, limitMs?: number): Promise<Rows> {
    return queryMysql(this.with(database), sql, limitMs);
  }

  terminate(): Promise<number> {
    return terminateMysql((sql) => this.query(sql), this.database);
  }

  wipe(name?: string): Promise<void> {
    return wipeMysql((sql) => this.query(sql), name);
  }

  async stop(): Promise<void> {
    if (this.stopServer) return this.stopServer();
    await this.query(`DROP DATABASE ${this.database}`, 'mysql', 60_000);
  }

  private with(database: string): string {
    const url = new URL(this.given);
    url.pathname = `/${database}`;
    return url.href;
  }
}

export interface MysqlWorld {
  readonly name: string;
  /** @param settings for a server of our own, as in `--max-connections=20` */
  start(...settings: string[]): Promise<MariadbServer | MysqlByUrl>;
}

/** What a server of MySQL 8 starts with, and MariaDB does not: stricter, and with shorter lists. */
export const AS_MYSQL = [
  '--sql-mode=ONLY_FULL_GROUP_BY,STRICT_TRANS_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION',
  '--group-concat-max-len=1024',
  '--character-set-server=utf8mb4',
  // what MariaDB itself starts with from 11.6.2 on
  '--innodb-snapshot-isolation=ON',
];

const url = mysqlUrl();

export const MARIADB: MysqlWorld = {
  name: 'MariaDB',
  start: (...settings) => MariadbServer.start(...settings),
};

/**
 * The servers for behaviour that may differ between MariaDB and MySQL. A sampled run uses MySQL where it is available,
 * because all other tests use MariaDB.
 */
export const MYSQL_WORLDS: readonly MysqlWorld[] = variants(
  [MARIADB, ...(url === undefined && !findMysql() ? [] : [{ name: 'MySQL', start: startOne }])],
  -1,
);

/** The one that `INTERLOCK_MYSQL_URL` names, or one that was fetched. */
async function startOne(): Promise<MysqlByUrl> {
  if (url !== undefined) return MysqlByUrl.start(url);
  const own = await MysqlServer.start();
  return MysqlByUrl.start(own.url, () => own.stop());
}
