import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const PROGRAM = 'test/companions/orms/orm-once-app';

test('only the commit of an ORM marks a key as done, and a single flight ends before it', async () => {
  await using server = await PostgresServer.start();
  await using library = await CompiledLibrary.make(PROGRAM);
  const inside = ['ran', 'duplicate', 'running'];
  const expected = {
    commit: [...inside, 'done'],
    rollback: [...inside, 'free'],
    'failed commit': [...inside, 'free'],
    'swallowed error': [...inside, 'free'],
    'single flight': ['loaded', null],
  };
  const { stdout } = await promisify(execFile)(process.execPath, [library.pathOf(PROGRAM), server.url]);
  expect(JSON.parse(stdout)).toEqual({
    results: {
      TypeORM: expected,
      'TypeORM query runner': expected,
      Prisma: expected,
      findOrCreate: { commit: 'done', 'reported error': 'done', 'swallowed error': 'free' },
    },
    startup: expect.stringContaining('tracked transaction libraries: TypeORM, Prisma.'),
  });
});
