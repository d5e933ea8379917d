import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import pg from 'pg';
import { scratchPostgres } from '../../../scripts/servers/programs.mjs';
import { createDataDirectory } from './data-template.js';
import { DatabaseServer, run, scratchFolder } from './database-server.js';
import { asUser, UNPRIVILEGED } from '../processes/guarded-process.js';
import { freePort } from '../network/ports.js';

const CALL_LIMIT_MS = 15_000;
const USER = 'postgres';
/** The application_name of the connections of `query`. */
export const ASKING = 'asking';

/** A real PostgreSQL server on a free port and in a scratch folder. */
export class PostgresServer extends DatabaseServer {
  private constructor(
    port: number,
    folder: string,
    private readonly settings: readonly string[],
  ) {
    super(port, folder, UNPRIVILEGED);
  }

  /** @param settings as in `max_connections=20` */
  static async start(...settings: string[]): Promise<PostgresServer> {
    const folder = await scratchFolder('postgres', UNPRIVILEGED);
    const { make } = plan();
    await createDataDirectory(folder, [make[0], '--version'], make);
    const server = new PostgresServer(await freePort(), folder, settings);
    await server.boot();
    return server;
  }

  /** Starts a streaming standby from a base backup of this server. */
  async startStandby(): Promise<PostgresServer> {
    const folder = await scratchFolder('postgres', UNPRIVILEGED);
    const backUp = join(dirname(plan().make[0]), 'pg_basebackup');
    const given = ['--no-sync', '--write-recovery-conf', '--checkpoint=fast', '-d', this.url, '-D', 'data'];
    await run(...asUser(UNPRIVILEGED, backUp, given), { cwd: folder });
    const standby = new PostgresServer(await freePort(), folder, []);
    await standby.boot();
    return standby;
  }

  get url(): string {
    return this.urlOf(USER);
  }

  /** The ids of the postmaster and its children. */
  get processIds(): readonly number[] {
    const { processId } = this;
    if (processId === undefined) return [];
    try {
      const children = readFileSync(`/proc/${processId}/task/${processId}/children`, 'utf8');
      return [processId, ...children.trim().split(' ').map(Number)];
    } catch {
      return [processId];
    }
  }

  urlOf(user: string, database = 'postgres'): string {
    return `postgres://${user}@127.0.0.1:${this.port}/${database}`;
  }

  /** Runs one statement on a new connection, with a timeout. */
  async query(text: string, values: unknown[] = []): Promise<Record<string, unknown>[]> {
    const client = new pg.Client({
      connectionString: this.url,
      application_name: ASKING,
      connectionTimeoutMillis: CALL_LIMIT_MS,
      query_timeout: CALL_LIMIT_MS,
    });
    client.on('error', () => undefined);
    try {
      await client.connect();
      const { rows } = await client.query<Record<string, unknown>>(text, values);
      return rows;
    } finally {
      await client.end();
    }
  }

  /** Terminates the other connections whose last statement matches the LIKE pattern. */
  async terminate(like = '%'): Promise<number> {
    const rows = await this.query(
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE pid <> pg_backend_pid() AND backend_type = 'client backend' AND query LIKE $1`,
      [like],
    );
    return rows.length;
  }

  /** Restarts in recovery mode, and rejects clients until `haveLoaded`. */
  async restartLoading(): Promise<void> {
    await this.kill();
    await writeFile(join(this.folder, 'data', 'recovery.signal'), '');
    // The loop also ends if the server is killed.
    await this.load(
      `restore_command=while [ -e '${this.loading}' ] && kill -0 $PPID; do sleep 0.05; done; false`,
    );
  }

  /** Deletes all lock rows, as an operator might. */
  async wipe(name = 'interlock'): Promise<void> {
    await this.query(`TRUNCATE ${name}_lock, ${name}_holder, ${name}_waiter, ${name}_gone`);
  }

  /** A killed server leaks its shared memory segments. After a few thousand, no PostgreSQL starts on the machine. */
  override async stop(): Promise<void> {
    await this.process?.quit();
    await super.stop();
  }

  protected command(more: readonly string[]): [string, ...string[]] {
    const settings = [...this.settings, ...more].flatMap((setting) => ['-c', setting]);
    return [...plan().serve(this.port), ...settings];
  }

  protected ping(): Promise<unknown> {
    return this.query('SELECT 1');
  }
}

function plan() {
  const found = scratchPostgres();
  if (!found) throw new Error('PostgreSQL is missing: run `node scripts/servers/prerequisites.mjs`.');
  return found;
}
