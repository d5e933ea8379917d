import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { MariadbServer } from '../../support/servers/mariadb-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const PROGRAM = 'test/companions/orms/orm-fence-guard-app';

test.each([
  ['PostgreSQL', () => PostgresServer.start()],
  ['MariaDB', () => MariadbServer.start()],
])(
  'fenceGuard admits only the current holder in ORM entities with colliding properties (%s)',
  async (_, start) => {
    await using server = await start();
    await using library = await CompiledLibrary.make(PROGRAM);
    const { stdout } = await promisify(execFile)(process.execPath, [library.pathOf(PROGRAM), server.url]);
    const writers = ['TypeORM', 'TypeORM with a fence property only', 'Drizzle', 'Kysely'];
    expect(JSON.parse(stdout)).toEqual(
      ['exclusive', 'shared'].flatMap((mode) =>
        writers.map((writer) => ({ mode, writer, stored: 'by the holder' })),
      ),
    );
  },
);
