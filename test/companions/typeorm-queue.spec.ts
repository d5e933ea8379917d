import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { CompiledLibrary } from '../support/processes/compiled-library.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { variants } from '../support/variants.js';

const PROGRAM = 'test/companions/typeorm-queue-app';
const DATABASES = [
  { name: 'PostgreSQL', start: () => PostgresServer.start() },
  { name: 'MariaDB', start: () => MariadbServer.start() },
];

test.each(variants(DATABASES))(
  'a push commits and rolls back with a TypeORM transaction on $name',
  async ({ start }) => {
    await using server = await start();
    await using library = await CompiledLibrary.make(PROGRAM);
    const { stdout } = await promisify(execFile)(process.execPath, [library.pathOf(PROGRAM), server.url]);
    const committed = [{ id: 1 }, { id: 3 }];
    const refusal = expect.stringContaining('has no open transaction');
    expect(JSON.parse(stdout)).toEqual({
      rows: committed,
      delivered: committed,
      errors: ['declined', refusal, refusal],
    });
  },
);
