import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { variants } from '../../support/variants.js';

const PROGRAM = 'test/companions/orms/orm-jobs-app';
/** The placeholders and quotes of every library. */
const PAYLOAD = `' " \\ ? ?? $1 $$ $& :name 🔒`;

test.each(variants(['PostgreSQL', 'MariaDB'], 0))(
  'a change to a job is atomic with the transaction of each library on %s, and follows its commit on the other database',
  async (database) => {
    await using postgres = await PostgresServer.start();
    await using mariadb = await MariadbServer.start();
    await using library = await CompiledLibrary.make(PROGRAM);
    const [own, other] = database === 'PostgreSQL' ? [postgres, mariadb] : [mariadb, postgres];
    const args = [library.pathOf(PROGRAM), own.url, PAYLOAD, other.url];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    const results = JSON.parse(stdout) as Record<string, unknown>;
    const same = { remaining: ['kept', 'tracked', 'untracked'], afterCommit: 0, errors: ['declined'] };
    const elsewhere = {
      remaining: ['kept', 'tracked'],
      afterCommit: 2,
      errors: ['declined', expect.stringContaining('it is not tracked')],
    };
    // No client is a provider, so only the libraries that are loaded as CommonJS are tracked.
    const elsewhereOf = (name: string): object =>
      /^(?:Drizzle|Kysely|postgres\.js)/.test(name) ? elsewhere : { ...same, afterCommit: 3 };
    expect(Object.keys(results)).toEqual(expect.arrayContaining(['Prisma same', 'Sequelize other']));
    expect(results).toEqual(
      Object.fromEntries(
        Object.keys(results).map((name) => [name, name.endsWith('same') ? same : elsewhereOf(name)]),
      ),
    );
  },
);
