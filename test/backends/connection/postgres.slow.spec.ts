import { createHash } from 'node:crypto';
import { chown, readFile, stat, writeFile } from 'node:fs/promises';
import type { LockBackend } from 'nestjs-interlock';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Pool } from 'pg';
import { fenceGuard, migration, postgres } from '../../../lib/backends/postgres/index.js';
import { provideTable } from '../../../lib/storage/sql/schema/feature-table.js';
import { runCli } from '../../cli/run-cli.js';
import { JOBS } from '../../../lib/storage/sql/schema/job-table.js';
import { LATCH_TABLE } from '../../../lib/storage/sql/schema/latch-table.js';
import type { SqlLink } from '../../../lib/spi/server-link.js';
import { provideTables } from '../../../lib/storage/sql/schema/signal-tables.js';
import { Certificate } from '../../support/servers/certificate.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startError, useLock } from './start-backend.js';
import { queueDefinitions } from '../../support/queue-schema.js';

let server: PostgresServer;
let certificate: Certificate;
beforeAll(async () => {
  [server, certificate] = await Promise.all([PostgresServer.start(), Certificate.issue()]);
  const [{ hba_file: rules, key } = {}] = await server.query(
    `SELECT current_setting('hba_file') AS hba_file, current_setting('data_directory') || '/server.key' AS key`,
  );
  await writeFile(
    String(rules),
    ['host all ann all scram-sha-256', 'hostnossl all secure all reject', 'host all all all trust', ''].join(
      '\n',
    ),
  );
  // PostgreSQL requires a key file that only its own user can read.
  const { uid, gid } = await stat(String(rules));
  await writeFile(String(key), await readFile(certificate.keyFile), { mode: 0o600 });
  await chown(String(key), uid, gid);
  for (const sql of [
    `CREATE ROLE ann LOGIN SUPERUSER PASSWORD 'right'; CREATE ROLE secure LOGIN SUPERUSER; CREATE ROLE barred;
     CREATE ROLE app LOGIN; CREATE SCHEMA tenant AUTHORIZATION app; CREATE ROLE anon; CREATE ROLE authenticated`,
    'CREATE DATABASE other',
    'ALTER SYSTEM SET ssl = on',
    `ALTER SYSTEM SET ssl_cert_file = '${certificate.file}'`,
  ])
    await server.query(sql);
  await server.restart();
}, 120_000);
afterAll(() => Promise.all([server.stop(), certificate.remove()]));

/** Starts a backend and returns the database and table that hold its lock, and its warnings. */
async function locate(url: string, options: Record<string, unknown>): Promise<[string, string]> {
  const backend = postgres(url, { schema: 'public', ...options });
  let location = '';
  const warnings = await useLock(backend, async () => {
    const link = backend.link?.() as SqlLink;
    const [database] = await link.ask({ what: 'read', text: 'SELECT current_database()::text', values: [] });
    location = `${database} ${link.nameOf('lock')}`;
  });
  return [location, warnings];
}

describe('a PostgreSQL password', () => {
  it('is asked of a function for each new connection, also after it has changed', async () => {
    let password = 'right';
    const backend = postgres(server.urlOf('ann'), {
      schema: 'public',
      password: () => password,
      idleTimeoutMillis: 1,
    });
    const change = async (next: string): Promise<void> => {
      await server.query(`ALTER ROLE ann PASSWORD '${next}'`);
      password = next;
    };
    await useLock(backend, async () => {
      await change('next');
      expect(await backend.inspect('other')).toBeNull();
    }).finally(() => change('right'));
  });

  it.each([
    [
      () => Promise.reject(new Error('sealed')),
      /^unknown: .* cannot be used: the `password` function failed \(sealed\)\.$/,
    ],
    [() => ({ token: 'right' }), /^denied: .* the `password` function returned no string/],
    [Promise.resolve('right'), /^denied: Cannot log in .* `password` is a promise/],
  ])('is named as the cause if it yields no string (%#)', async (password, message) => {
    expect(
      await startError(postgres(server.urlOf('ann'), { schema: 'public', password: password as never })),
    ).toMatch(message);
  });
});

describe('options beside a PostgreSQL URL', () => {
  it('supply the password, also to the LISTEN connection', async () => {
    const url = server.urlOf('ann');
    const password = (): Promise<string> => Promise.resolve('right');
    expect(await useLock(postgres(url, { schema: 'public', password }))).toBe('');
    expect(await useLock(postgres(url, { schema: 'public', password, listen: url }))).toBe('');
    expect(await useLock(postgres(server.urlOf('ann:stale'), { schema: 'public', password: 'right' }))).toBe(
      '',
    );
  });

  it('supply the TLS settings, also to the LISTEN connection', async () => {
    const url = `${server.urlOf('secure')}?sslmode=verify-full`;
    expect(
      await useLock(postgres(url, { schema: 'public', ssl: { ca: await certificate.read() }, listen: url })),
    ).toBe('');
  });

  it("keep the URL's CA and the listen URL's own login", async () => {
    const url = `${server.urlOf('secure')}?sslrootcert=${certificate.file}`;
    expect(
      await useLock(
        postgres(url, { schema: 'public', ssl: true, password: 'x', listen: server.urlOf('ann:right') }),
      ),
    ).toBe('');
  });

  it("fail the startup if their password is wrong, although the URL's is right", async () => {
    expect(
      await startError(postgres(server.urlOf('ann:right'), { schema: 'public', password: 'stale' })),
    ).toMatch(/^denied: .*password authentication failed/);
  });

  describe('that pg itself would read as another database', () => {
    const host = '127.0.0.1';
    const other = (): string => server.urlOf('postgres', 'other');
    const login = () => ({ host, port: server.port, user: 'postgres' });
    const bare = (): string => `postgres://postgres@${host}:${server.port}`;
    const FORMS: [string, (name: string) => LockBackend][] = [
      ['added', (name) => postgres(bare(), { schema: 'public', database: 'other', name })],
      ['beside_host', (name) => postgres({ schema: 'public', url: other(), ...login(), name })],
      ['beside_env', (name) => postgres(new URL(other()), { schema: 'public', name })],
    ];
    const { env } = process;
    beforeAll(
      () => void (process.env = { ...env, PGHOST: host, PGPORT: `${server.port}`, PGUSER: 'postgres' }),
    );
    afterAll(() => void (process.env = env));

    it.each(FORMS)('apply, and fail the startup only once that has lock tables: %s', async (name, create) => {
      for (let start = 0; start < 2; start++) expect(await useLock(create(name))).toBe('');
      await useLock(postgres(server.url, { schema: 'public', name }));
      expect(await startError(create(name))).toMatch(
        /^denied: .*database "other", but pg itself would read "postgres", which has lock tables/,
      );
    });

    it('apply despite those tables only if 0.13 has recorded that very choice', async () => {
      const name = 'chosen';
      await useLock(postgres(server.url, { schema: 'public', name }));
      await useLock(postgres(other(), { schema: 'public', name }));
      const preferTo = async (database: string): Promise<void> => {
        const hash = createHash('sha256').update(`"${database}" at ${host}:${server.port}`).digest('hex');
        const pool = new Pool({ connectionString: other() });
        await pool.query(`COMMENT ON TABLE chosen_lock IS '[interlock overrides ${hash.slice(0, 16)}]'`);
        await pool.end();
      };
      await preferTo('neighbour');
      expect(await startError(postgres(bare(), { schema: 'public', database: 'other', name }))).toContain(
        'has lock tables',
      );
      await preferTo('postgres');
      expect(await locate(bare(), { database: 'other', name })).toEqual(['other "public"."chosen_lock"', '']);
    });

    it("fail the startup if only the URL's login can see those tables", async () => {
      await useLock(postgres(server.url, { schema: 'public', name: 'hidden' }));
      jest.replaceProperty(process, 'env', { ...process.env, PGUSER: 'barred', PGDATABASE: 'postgres' });
      const error = await startError(postgres({ schema: 'public', url: other(), name: 'hidden' }));
      jest.restoreAllMocks();
      expect(error).toContain('has lock tables');
    });

    it('apply if that is only another address of the same database', async () => {
      const options = { host: 'localhost', name: 'aliased' };
      const url = `postgres:///other?port=${server.port}&user=postgres`;
      for (let start = 0; start < 2; start++)
        expect(await locate(url, options)).toEqual(['other "public"."aliased_lock"', '']);
    });

    it('may be credentials alone', async () => {
      await server.query('CREATE DATABASE ann');
      const options = { user: 'ann', password: 'right', name: 'by_user' };
      expect(await locate(bare(), options)).toEqual(['ann "public"."by_user_lock"', '']);
    });
  });

  it.each([undefined, '', ' ', 'other'])(
    "keep the locks in the URL's database with database: %j",
    async (database) => {
      const options = { host: '127.0.0.1', port: server.port, database };
      expect(await locate(server.urlOf('postgres', 'other'), options)).toEqual([
        'other "public"."interlock_lock"',
        '',
      ]);
    },
  );

  it.each([0, '', NaN])('use the default pool size for max: %p', async (max) => {
    expect(await useLock(postgres(server.url, { schema: 'public', max: max as number }))).toContain(
      'default pool size',
    );
  });

  it('reject a negative pool size', () => {
    expect(() => postgres(server.url, { schema: 'public', max: -1 })).toThrow('max is -1');
  });
});

describe('the schema', () => {
  const MISSING = /^schema is required on PostgreSQL, .* Use 'locks' .* 'public' keeps its existing data/;

  it('is required wherever the tables are named', async () => {
    const [url, pool, schema] = [server.url, new Pool({ connectionString: server.url }), undefined];
    const lease = { key: 'k', serverKey: 'shop:k', fence: 1n };
    for (const call of [
      () => postgres(url, { schema }),
      () => postgres(`${url}?schema=tenant`, undefined as never),
      () => postgres({ url, schema }),
      () => postgres(pool, undefined as never),
      () => fenceGuard(lease, undefined as never),
      () => migration(undefined as never),
    ])
      expect(call).toThrow(MISSING);
    expect(() => postgres(url, { schema: '' })).toThrow('schema is ""');
    await pool.end();
  });

  it.each([
    'ls --url URL',
    'lock k --url URL --for 0',
    'console --url URL',
    'sql postgres',
    'sql postgres --url URL',
  ])('is required by the command "%s"', async (line) => {
    const { code, notes } = await runCli(...line.replace('URL', server.url).split(' '));
    expect([code, notes]).toEqual([2, expect.stringMatching(/^--schema is required on PostgreSQL/)]);
  });

  it('is created in a fresh database, whatever ?schema= says', async () => {
    expect(await locate(`${server.url}?schema=tenant`, { schema: 'locks' })).toEqual([
      'postgres "locks"."interlock_lock"',
      '',
    ]);
  });

  it('is named in a statement for an administrator if the user may not create it', async () => {
    const backend = (): LockBackend => postgres(server.urlOf('app'), { schema: 'granted' });
    const [, statement = ''] = /^denied: .*administrator run: (.*)$/.exec(await startError(backend())) ?? [];
    await server.query(statement.replace('<user>', 'app'));
    expect(await useLock(backend())).toBe('');
  });

  it("is refused if the URL's login has tables there that the user option cannot use", async () => {
    await useLock(postgres(server.url, { schema: 'public', name: 'two_logins' }));
    const backend = postgres(server.url, { schema: 'public', user: 'app', name: 'two_logins' });
    expect(await startError(backend)).toMatch(/^denied: .*user "app", but pg itself would read "postgres"/);
  });
});

it.each([
  ['secure', '', /without TLS: add sslmode/],
  ['secure', '?sslmode=verify-full', /certificate is not trusted.*supplies no CA, sslmode=no-verify/],
  ['ann', '', /requires a password/],
  ['barred', '', /may not log in/],
  ['app', '', /USAGE, CREATE on the schema "public"/],
])('PostgreSQL startup as %s%s fails at once with the cause', async (user, query, cause) => {
  const error = await startError(postgres(server.urlOf(user) + query, { schema: 'public', name: 'denied' }));
  expect(error).toMatch(/^denied: /);
  expect(error).toMatch(cause);
});

it('connects without a CA in both ways that the error names', async () => {
  const url = server.urlOf('secure');
  expect(await useLock(postgres(`${url}?sslmode=no-verify`, { schema: 'public' }))).toBe('');
  expect(
    await useLock(
      postgres(`${url}?sslmode=verify-full`, { schema: 'public', ssl: { rejectUnauthorized: false } }),
    ),
  ).toBe('');
});

it('warns of an ignored option beside a URL or a pool', async () => {
  const [pool, options] = [new Pool({ connectionString: server.url }), { prefix: 'shop', create: true }];
  expect(await useLock(postgres(pool, { schema: 'public', ...options })).finally(() => pool.end())).toMatch(
    /^.*ignores `prefix`.*$/,
  );
  expect(await useLock(postgres(server.url, { schema: 'public', ...options }))).toMatch(
    /^.*ignores `prefix`.*$/,
  );
});

describe('default grants to API roles', () => {
  const grantedTo = async (role: string): Promise<unknown[]> => {
    const rows = await server.query(
      `SELECT relname FROM pg_class WHERE relnamespace = 'api'::regnamespace AND relacl::text ~ $1
       UNION SELECT proname FROM pg_proc WHERE pronamespace = 'api'::regnamespace AND proacl::text ~ $1`,
      [`(${role})=`],
    );
    return rows.map(({ relname }) => relname);
  };
  beforeAll(async () => {
    await server.query('CREATE SCHEMA api; GRANT USAGE ON SCHEMA api TO anon, authenticated');
    for (const kind of ['TABLES', 'SEQUENCES', 'FUNCTIONS'])
      await server.query(
        `ALTER DEFAULT PRIVILEGES IN SCHEMA api GRANT ALL ON ${kind} TO anon, authenticated, app`,
      );
    await server.query('CREATE TABLE api.interlock_orders ()');
  });

  it('are revoked on the new objects of every feature, and nowhere else', async () => {
    const backend = postgres(server.url, { schema: 'api' });
    const warnings = await useLock(backend, async () => {
      const link = backend.link?.() as SqlLink;
      await Promise.all([provideTables(link), provideTable(link, JOBS), provideTable(link, LATCH_TABLE)]);
      for (const text of queueDefinitions(link)) await link.ask({ what: 'create', text, values: [] });
    });
    expect(warnings).toBe('');
    expect(await grantedTo('anon|authenticated')).toEqual(['interlock_orders']);
    expect(await grantedTo('app')).toEqual(expect.arrayContaining(['interlock_lock', 'interlock_jobs']));
  });

  it('stay on existing tables, where startup and doctor print the remedy', async () => {
    const start = (): Promise<string> => useLock(postgres(server.url, { schema: 'api', name: 'open' }));
    await start();
    await server.query('GRANT DELETE ON api.open_lock TO anon; DROP TABLE api.open_line');
    const remedy = 'REVOKE ALL ON api.open_lock FROM anon;';
    expect(await start()).toContain(remedy);
    expect(await doctor('--schema', 'api', '--name', 'open')).toContain(remedy);
    await server.query(remedy);
    expect(await start()).toBe('');
  });
});

it('doctor warns of lock tables in "public" beside an ORM', async () => {
  await useLock(postgres(server.url, { schema: 'public' }));
  await server.query('CREATE TABLE _prisma_migrations ()');
  expect(await doctor()).toContain('use a dedicated schema');
});

async function doctor(...flags: string[]): Promise<string> {
  const { output, notes } = await runCli('doctor', '--url', server.url, '--schema', 'public', ...flags);
  return output + notes;
}
