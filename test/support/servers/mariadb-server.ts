import { readdirSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { findMariadb } from '../../../scripts/servers/programs.mjs';
import { createDataDirectory } from './data-template.js';
import { DatabaseServer, scratchFolder } from './database-server.js';
import { UNPRIVILEGED } from '../processes/guarded-process.js';
import { freePort } from '../network/ports.js';
import { queryMysql, terminateMysql, wipeMysql, type Rows } from './mysql-database.js';

const DATABASE = 'locks';

/** A real MariaDB server on a free port and in a scratch folder. */
export class MariadbServer extends DatabaseServer {
  private constructor(
    port: number,
    folder: string,
    private readonly settings: readonly string[],
  ) {
    super(port, folder, UNPRIVILEGED);
  }

  /** @param settings as in `--max-connections=20` */
  static async start(...settings: string[]): Promise<MariadbServer> {
    const folder = await scratchFolder('mariadb', UNPRIVILEGED);
    const install = [
      programs().install,
      '--no-defaults',
      '--auth-root-authentication-method=normal',
      '--skip-test-db',
      `--datadir=${join(folder, 'data')}`,
      // A starting server deletes temporary files, including those of other servers.
      `--tmpdir=${folder}`,
    ] as const;
    await createDataDirectory(folder, [programs().server, '--no-defaults', '--version'], install);
    const server = new MariadbServer(await freePort(), folder, settings);
    await server.boot();
    await server.query(`CREATE DATABASE ${DATABASE}`, 'mysql');
    return server;
  }

  get url(): string {
    return this.urlOf('root');
  }

  /** The ids of its threads, which the kernel accounts for separately. */
  get processIds(): readonly number[] {
    const { processId } = this;
    if (processId === undefined) return [];
    try {
      return readdirSync(`/proc/${processId}/task`).map(Number);
    } catch {
      return [processId];
    }
  }

  /** @param user `name` or `name:password` */
  urlOf(user: string, database = DATABASE): string {
    return `mysql://${user}@127.0.0.1:${this.port}/${database}`;
  }

  /** Runs one statement on a new connection, with a timeout of `limitMs`. */
  query(sql: string, database = DATABASE, limitMs?: number): Promise<Rows> {
    return queryMysql(this.urlOf('root', database), sql, limitMs);
  }

  /** Ends all connections but our own. */
  terminate(): Promise<number> {
    return terminateMysql((sql) => this.query(sql), DATABASE);
  }

  /** Restarts, and withholds the handshake from clients until `haveLoaded`. */
  async restartLoading(): Promise<void> {
    await this.kill();
    const file = join(this.folder, 'first.sql');
    const isLoading = `LOAD_FILE('${this.loading}') IS NOT NULL`;
    await writeFile(file, `BEGIN NOT ATOMIC WHILE ${isLoading} DO DO SLEEP(0.05); END WHILE; END;\n`);
    await this.load(`--init-file=${file}`);
  }

  /** Deletes all lock rows, as an operator might. */
  wipe(name?: string): Promise<void> {
    return wipeMysql((sql) => this.query(sql), name);
  }

  protected command(more: readonly string[]): [string, ...string[]] {
    return [
      programs().server,
      '--no-defaults',
      `--datadir=${join(this.folder, 'data')}`,
      `--tmpdir=${this.folder}`,
      `--port=${this.port}`,
      '--bind-address=127.0.0.1',
      `--socket=${join(this.folder, 'socket')}`,
      `--pid-file=${join(this.folder, 'pid')}`,
      '--max-connections=300',
      '--innodb-buffer-pool-size=64M',
      // The page cache survives a killed process.
      '--innodb-flush-log-at-trx-commit=2',
      ...this.settings,
      ...more,
    ];
  }

  protected ping(): Promise<unknown> {
    return this.query('SELECT 1', 'mysql');
  }
}

function programs(): { readonly server: string; readonly install: string } {
  const found = findMariadb();
  if (!found) throw new Error('MariaDB is missing: run `node scripts/servers/prerequisites.mjs`.');
  return found;
}
