import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { Pgbouncer } from '../../../support/servers/pgbouncer.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { sqlLeftovers } from '../../../support/backends/sql-leftovers.js';
import { PostgresProxyConnection } from '../../../support/network/sql-protocol.js';
import { PREFIX } from '../actor-pool.js';
import { nowMs } from '../monotonic.js';
import type { Network } from '../network.js';
import { SqlNetwork } from '../networks/sql.js';
import { DISCONNECTED, SqlTopology, USER, type Undo } from './sql.js';
import type { Denial, Successors } from '../topology.js';

const POOL = 10;
/** The timeout for a changed setting to take effect. */
const RELOAD_MS = 5_000;

/** One PostgreSQL server, with PgBouncer on demand. */
export class PostgresTopology extends SqlTopology<pg.Client> {
  readonly letter = 'P';
  readonly kind = 'postgres';
  readonly isPolled = false;
  /** The pool and the LISTEN connection. */
  readonly connections = POOL + 1;
  /** The pool has an idle timer per connection. */
  readonly idleTimers = POOL;
  private bouncer: Pgbouncer | undefined;

  private constructor(private readonly database: PostgresServer) {
    super(database);
  }

  static async start(): Promise<PostgresTopology> {
    const database = await PostgresServer.start();
    await database.query(`CREATE ROLE ${USER} LOGIN`);
    await database.query(`GRANT CREATE ON SCHEMA public TO ${USER}`);
    return new PostgresTopology(database);
  }

  async pooledNetwork(): Promise<Network> {
    this.bouncer ??= await Pgbouncer.start(this.database);
    return this.networkTo(this.bouncer.port);
  }

  async erase(): Promise<void> {
    const replace = `DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO ${USER}`;
    // It may be chosen as the victim of a deadlock with a lock operation.
    await this.database.query(replace).catch(() => this.database.query(replace));
  }

  /** The old primary stays up, as that of a managed database does after a switchover. */
  async demote(): Promise<Successors> {
    const successor = await this.database.startStandby();
    await successor.query('SELECT pg_promote()');
    const admin = await this.connect();
    const reset = await this.setting(admin, 'default_transaction_read_only', 'on');
    const restore = async (): Promise<void> => {
      await reset();
      await Promise.all([admin.end(), successor.stop()]);
    };
    return { ports: [successor.port], [Symbol.asyncDispose]: restore };
  }

  async leftovers(stem: string): Promise<string[]> {
    const rows = await sqlLeftovers((text) => this.database.query(text));
    return rows.filter((row) => row.includes(stem));
  }

  get denials(): readonly Denial[] {
    return [
      this.denial('read-only', /it is (a )?read-only/, (admin) =>
        this.setting(admin, 'default_transaction_read_only', 'on'),
      ),
      this.denial('no permission', /lacks a required privilege|is not allowed to/, async (admin) => {
        const tables = 'ALL ON ALL TABLES IN SCHEMA public';
        await admin.query(`REVOKE ${tables} FROM ${USER}`);
        return () => admin.query(`GRANT ${tables} TO ${USER}`);
      }),
      this.denial('no tables', /lock tables are missing/, async (admin) => {
        await admin.query('ALTER TABLE interlock_lock RENAME TO elsewhere');
        return () => admin.query('ALTER TABLE elsewhere RENAME TO interlock_lock');
      }),
      this.denial('statement timeout', /took longer than the statement_timeout/, async (admin) => {
        const reset = await this.setting(admin, 'statement_timeout', '100ms');
        await admin.query('BEGIN; LOCK TABLE interlock_lock IN ACCESS EXCLUSIVE MODE');
        return async () => {
          await admin.query('ROLLBACK');
          await reset();
        };
      }),
      this.denial('connection limit', new RegExp(`its connection limit|${DISCONNECTED}`), async (admin) => {
        await admin.query(`ALTER ROLE ${USER} CONNECTION LIMIT 0`);
        await this.disconnectActors(admin);
        return () => admin.query(`ALTER ROLE ${USER} CONNECTION LIMIT -1`);
      }),
      this.denial('no login', new RegExp(`user name or the password|${DISCONNECTED}`), async (admin) => {
        await admin.query(`ALTER ROLE ${USER} NOLOGIN`);
        await this.disconnectActors(admin);
        return () => admin.query(`ALTER ROLE ${USER} LOGIN`);
      }),
    ];
  }

  override async stop(): Promise<void> {
    await this.bouncer?.stop();
    await super.stop();
  }

  protected makeNetwork(): Promise<SqlNetwork> {
    return this.networkTo(this.database.port);
  }

  protected async forget(key: string): Promise<void> {
    await this.database.query('DELETE FROM interlock_lock WHERE key = $1', [`${PREFIX}:${key}`]);
  }

  /** Locks the key's row, or the whole table as a migration would. */
  protected async lockUp(admin: pg.Client, key: string, nth: number): Promise<void> {
    await admin.query('BEGIN');
    if (nth % 2 === 1) return void (await admin.query('LOCK TABLE interlock_lock IN ACCESS EXCLUSIVE MODE'));
    const row = 'SELECT 1 FROM interlock_lock WHERE key = $1 FOR UPDATE';
    const { rowCount } = await admin.query(row, [`${PREFIX}:${key}`]);
    if (rowCount !== 1) throw new Error(`there is no row of ${key}`);
  }

  private networkTo(port: number): Promise<SqlNetwork> {
    return SqlNetwork.to(
      port,
      PostgresProxyConnection,
      (proxyPort) => `postgres://${USER}@127.0.0.1:${proxyPort}/postgres`,
    );
  }

  /** Changes a setting for all connections except the admin's. */
  private async setting(admin: pg.Client, name: string, value: string): Promise<Undo> {
    const before = await this.seen(name);
    await admin.query(`SET ${name} = DEFAULT`);
    await admin.query(`ALTER SYSTEM SET ${name} = '${value}'`);
    await this.reload(admin, name, value);
    return async () => {
      await admin.query(`ALTER SYSTEM RESET ${name}`);
      await this.reload(admin, name, before);
    };
  }

  /** The reload is asynchronous. Once a new connection sees the value, existing ones do too. */
  private async reload(admin: pg.Client, name: string, value: string): Promise<void> {
    await admin.query('SELECT pg_reload_conf()');
    const endMs = nowMs() + RELOAD_MS;
    while ((await this.seen(name)) !== value) {
      if (nowMs() > endMs) throw new Error(`${name} is not ${value} ${RELOAD_MS} ms after a reload`);
      await sleep(10);
    }
  }

  /** The value that a new connection finds. */
  private async seen(name: string): Promise<string> {
    const visitor = await this.connect();
    try {
      const { rows } = await visitor.query<{ value: string }>('SELECT current_setting($1) AS value', [name]);
      return rows[0]?.value ?? '';
    } finally {
      await visitor.end();
    }
  }

  private async disconnectActors(admin: pg.Client): Promise<void> {
    await admin.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1', [USER]);
  }

  protected async connect(): Promise<pg.Client> {
    const admin = new pg.Client({ connectionString: this.database.url });
    admin.on('error', () => undefined);
    await admin.connect();
    return admin;
  }
}
