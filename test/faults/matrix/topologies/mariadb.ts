import { createConnection, type Connection } from 'mysql2/promise';
import { mysql } from '../../../../lib/backends/mysql/index.js';
import { LockService } from '../../../../lib/index.js';
import { MariadbServer } from '../../../support/servers/mariadb-server.js';
import { mysqlLeftovers } from '../../../support/backends/sql-leftovers.js';
import { MysqlProxyConnection } from '../../../support/network/sql-protocol.js';
import { PREFIX } from '../actor-pool.js';
import { SqlNetwork } from '../networks/sql.js';
import { DISCONNECTED, SqlTopology, USER } from './sql.js';
import type { Denial, Successors } from '../topology.js';

const FROM_HERE = `${USER}@'127.0.0.1'`;

async function startServer(): Promise<MariadbServer> {
  const database = await MariadbServer.start();
  await database.query(`CREATE USER ${FROM_HERE}`);
  await database.query(`GRANT ALL ON locks.* TO ${FROM_HERE}`);
  return database;
}

/** One MariaDB server. */
export class MariadbTopology extends SqlTopology<Connection> {
  readonly letter = 'Y';
  readonly kind = 'mysql';
  readonly isPolled = true;
  /** The pool and the wake-up connection. */
  readonly connections = 11;
  readonly idleTimers = 0;

  private constructor(private readonly database: MariadbServer) {
    super(database);
  }

  static async start(): Promise<MariadbTopology> {
    return new MariadbTopology(await startServer());
  }

  async erase(): Promise<void> {
    await this.database.query('DROP DATABASE locks', 'mysql');
    await this.database.query('CREATE DATABASE locks', 'mysql');
  }

  async demote(): Promise<Successors> {
    const successor = await startServer();
    // Creates the tables and routines, which replication would have copied.
    const locks = new LockService(mysql(successor.urlOf(USER)), { prefix: 'interlock', startTimeout: '1m' });
    await locks.start().finally(() => locks.stop());
    await this.database.query('SET GLOBAL read_only = ON');
    const restore = async (): Promise<void> => {
      await this.database.query('SET GLOBAL read_only = OFF');
      await successor.stop();
    };
    return { ports: [successor.port], [Symbol.asyncDispose]: restore };
  }

  async leftovers(stem: string): Promise<string[]> {
    const rows = await mysqlLeftovers((text) => this.database.query(text));
    return rows.filter((row) => row.includes(stem));
  }

  get denials(): readonly Denial[] {
    return [
      this.denial('read-only', /it is read-only/, async (admin) => {
        await admin.query('SET GLOBAL read_only = ON');
        return () => admin.query('SET GLOBAL read_only = OFF');
      }),
      this.denial(
        'no permission',
        new RegExp(`lacks a required privilege|${DISCONNECTED}`),
        async (admin) => {
          await admin.query(`REVOKE EXECUTE ON locks.* FROM ${FROM_HERE}`);
          // A connection caches its privileges when it opens.
          await this.disconnectActors(admin);
          return async () => {
            await admin.query(`GRANT EXECUTE ON locks.* TO ${FROM_HERE}`);
            await this.disconnectActors(admin);
          };
        },
      ),
      this.denial('no tables', /lock tables are missing/, async (admin) => {
        await admin.query('RENAME TABLE interlock_lock TO elsewhere');
        return () => admin.query('RENAME TABLE elsewhere TO interlock_lock');
      }),
      this.denial('connection limit', new RegExp(`its connection limit|${DISCONNECTED}`), async (admin) => {
        // The server counts only connections that open under a limit. Under a limit of one, an actor could be first.
        await admin.query(`ALTER USER ${FROM_HERE} WITH MAX_USER_CONNECTIONS 100`);
        const only = await this.connect(USER);
        await admin.query(`ALTER USER ${FROM_HERE} WITH MAX_USER_CONNECTIONS 1`);
        await this.disconnectActors(admin, only);
        return async () => {
          await admin.query(`ALTER USER ${FROM_HERE} WITH MAX_USER_CONNECTIONS 0`);
          only.destroy();
        };
      }),
      this.denial('no login', new RegExp(`account is locked|${DISCONNECTED}`), async (admin) => {
        await admin.query(`ALTER USER ${FROM_HERE} ACCOUNT LOCK`);
        await this.disconnectActors(admin);
        return () => admin.query(`ALTER USER ${FROM_HERE} ACCOUNT UNLOCK`);
      }),
    ];
  }

  protected makeNetwork(): Promise<SqlNetwork> {
    return SqlNetwork.to(
      this.database.port,
      MysqlProxyConnection,
      (port) => `mysql://${USER}@127.0.0.1:${port}/locks`,
    );
  }

  protected async forget(key: string): Promise<void> {
    await this.database.query(`DELETE FROM interlock_lock WHERE \`key\` = '${PREFIX}:${key}'`);
  }

  /** Locks the key's row, or the whole table as a dump would. */
  protected async lockUp(admin: Connection, key: string, nth: number): Promise<void> {
    if (nth % 2 === 1) return void (await admin.query('LOCK TABLES interlock_lock WRITE'));
    await admin.query('START TRANSACTION');
    const row = 'SELECT 1 FROM interlock_lock WHERE `key` = ? FOR UPDATE';
    const [rows] = await admin.query(row, [`${PREFIX}:${key}`]);
    if ((rows as unknown[]).length !== 1) throw new Error(`there is no row of ${key}`);
  }

  private async disconnectActors(admin: Connection, butFor?: Connection): Promise<void> {
    const [rows] = await admin.query('SELECT id FROM information_schema.processlist WHERE user = ?', [USER]);
    for (const { id } of rows as { id: number }[])
      if (id !== butFor?.threadId) await admin.query(`KILL ${id}`).catch(() => undefined);
  }

  protected async connect(user = 'root'): Promise<Connection> {
    const connection = await createConnection(this.database.urlOf(user));
    connection.on('error', () => undefined);
    return connection;
  }
}
