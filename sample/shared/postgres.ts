import { Client } from 'pg';
import { POSTGRES_ADVICE, scratchPostgres } from '../../scripts/servers.mjs';
import { freePort } from '../../test/support/ports.js';
import { FlagError, messageOf, type Cleanup } from './perform.js';
import { startServer, withoutPassword } from './server.js';

/** @returns the address of a PostgreSQL: the given one, or that of a server which is started */
export async function postgresFor(url: string | undefined, cleanup: Cleanup): Promise<string> {
  if (url === undefined) return startPostgres(cleanup);
  if (!/^postgres(ql)?:\/\/./.test(url))
    throw new FlagError(
      `--url ${url} is no address of a PostgreSQL; give one like postgres://postgres@localhost/postgres.`,
    );
  await greetPostgres(url).catch((error: unknown) => {
    throw new Error(`No PostgreSQL answers at ${withoutPassword(url)}: ${messageOf(error)}`, {
      cause: error,
    });
  });
  return url;
}

async function startPostgres(cleanup: Cleanup): Promise<string> {
  const plan = scratchPostgres();
  if (!plan)
    throw new Error(`There is no PostgreSQL here. ${POSTGRES_ADVICE} Or name one that runs by --url.`);
  const { user, make, serve } = plan;
  const port = await freePort();
  const url = `postgres://${user}@127.0.0.1:${port}/postgres`;
  const greet = () => greetPostgres(url);
  await startServer({ name: 'PostgreSQL', commands: [make, serve(port)], user, greet }, cleanup);
  return url;
}

async function greetPostgres(url: string): Promise<void> {
  const client = new Client({ connectionString: url, connectionTimeoutMillis: 2_000 });
  client.on('error', () => undefined);
  try {
    await client.connect();
  } finally {
    await client.end();
  }
}
