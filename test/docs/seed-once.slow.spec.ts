import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Module, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-interlock';
import { postgres } from 'nestjs-interlock/postgres';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Pool } from 'pg';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { PlanSeed } from './seed-once.js';

let server: PostgresServer;
beforeAll(async () => {
  server = await PostgresServer.start();
  await server.query(
    'CREATE TABLE plans (name text PRIMARY KEY); CREATE TABLE done (name text PRIMARY KEY); CREATE TABLE writes (name text)',
  );
});
afterAll(() => server.stop());

/** Records each insert and delays it, so that the instances overlap. */
class SlowPool extends Pool {
  constructor() {
    super({ connectionString: server.url });
  }

  override query = (async (text: string, values?: string[]) => {
    if (text.startsWith('INSERT INTO plans')) {
      await super.query(`INSERT INTO writes SELECT $1 FROM pg_sleep(0.1)`, values);
    }
    return super.query(text, values);
  }) as unknown as Pool['query'];
}

async function startReplica(): Promise<INestApplicationContext> {
  @Module({
    imports: [
      LockModule.forRoot({ backend: postgres(server.url, { schema: 'public' }), prefix: 'interlock' }),
    ],
    providers: [PlanSeed, { provide: Pool, useClass: SlowPool }],
  })
  class AppModule {}
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  return app.init();
}

it('shows the tested seed verbatim in docs/reference/recipes.md', () => {
  const page = readFileSync(join(import.meta.dirname, '../../docs/reference/recipes.md'), 'utf8');
  const code = readFileSync(join(import.meta.dirname, 'seed-once.ts'), 'utf8');
  expect(page).toContain(`\`\`\`ts\n${code}\`\`\`\n`);
});

it('seeds once across concurrent and later startups', async () => {
  const replicas = await Promise.all([startReplica(), startReplica()]);
  replicas.push(await startReplica());
  const written = await server.query('SELECT name FROM writes');
  expect(written.map(({ name }) => name)).toEqual(['free', 'team', 'company']);
  for (const replica of replicas) {
    await replica.close();
    await replica.get(Pool).end();
  }
});
