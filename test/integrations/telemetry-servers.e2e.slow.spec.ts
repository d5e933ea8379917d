import { describe, expect, it } from '@jest/globals';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace';
import { LockService, type LockBackend } from 'nestjs-interlock';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { instrumentLocks } from 'nestjs-interlock/opentelemetry';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { serverAttributes } from '../../lib/integrations/opentelemetry/server-attributes.js';
import { MariadbServer } from '../support/servers/mariadb-server.js';
import { MongodbServer } from '../support/servers/mongodb-server.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { Reader } from '../support/apps/telemetry-ledger.js';

/** Collects the metrics and spans of one acquisition. */
async function telemetryOf(backend: LockBackend, startTimeout: '2s' | '1m' = '2s') {
  const reader = new Reader();
  const spans = new InMemorySpanExporter();
  const locks = new LockService(backend, { prefix: 'interlock', startTimeout });
  instrumentLocks(locks, {
    meterProvider: new MeterProvider({ readers: [reader] }),
    tracerProvider: new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }),
  });
  await locks.start().catch(() => undefined);
  const failure: unknown = await locks.using('seat:12', () => undefined).catch((error: unknown) => error);
  const { resourceMetrics } = await reader.collect();
  await locks.stop();
  const metrics = resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics);
  const up = metrics.find(({ descriptor }) => descriptor.name === 'interlock.node.up');
  const finished = spans.getFinishedSpans();
  const reported = finished.map(({ name, attributes, status }) => ({ name, attributes, status }));
  return { failure, nodes: up?.dataPoints.map(({ attributes }) => attributes), told: reported, metrics };
}

interface World {
  readonly server: RedisServer | PostgresServer | MariadbServer | MongodbServer;
  backend(credentials: string): LockBackend;
  /** Grants access to the user `ann` with the password `s3cret`. */
  admit(): Promise<unknown>;
  /** The span's message before access is granted. */
  readonly refusal: RegExp;
}

const worlds: [string, () => Promise<World>][] = [
  [
    'redis',
    async () => {
      const server = await RedisServer.start();
      return {
        server,
        backend: (credentials) => redis(`redis://${credentials}@127.0.0.1:${server.port}`),
        admit: () => server.call('ACL', 'SETUSER', 'ann', 'on', '>s3cret', '~*', '&*', '+@all'),
        refusal: /^The lock backend "redis" did not start: Redis at 127/,
      };
    },
  ],
  [
    'postgres',
    async () => {
      const server = await PostgresServer.start();
      return {
        server,
        backend: (credentials) => postgres(server.urlOf(credentials), { schema: 'public' }),
        admit: () => server.query(`CREATE ROLE ann LOGIN SUPERUSER PASSWORD 's3cret'`),
        refusal: /the user name or the password is wrong \(…\)/,
      };
    },
  ],
  [
    'mysql',
    async () => {
      const server = await MariadbServer.start();
      return {
        server,
        backend: (credentials) => mysql(server.urlOf(credentials)),
        admit: () => server.query(`GRANT ALL ON *.* TO ann IDENTIFIED BY 's3cret'`),
        refusal: /the user name or the password is wrong \(…\)/,
      };
    },
  ],
  [
    'mongodb',
    async () => {
      const server = await MongodbServer.start();
      return {
        server,
        backend: (credentials) => mongodb(server.url.replace('//', `//${credentials}@`)),
        admit: () => server.db.command({ createUser: 'ann', pwd: 's3cret', roles: ['readWrite'] }),
        refusal: /password/,
      };
    },
  ],
];

describe.each(worlds)('metrics and spans of %s', (name, open) => {
  it('name the address of the server, and neither the user nor the password of its URL', async () => {
    const { server, backend, admit, refusal } = await open();
    await using _ = server;
    const place = { 'server.address': '127.0.0.1', 'server.port': server.port };
    const refused = await telemetryOf(backend('ann:s3cret'));
    expect(refused.failure).toMatchObject({ name: 'LockUnavailableError' });
    expect(refused.told).toEqual([
      expect.objectContaining({
        name: 'lock acquire',
        status: { code: 2, message: expect.stringMatching(refusal) },
      }),
    ]);
    await admit();
    const admitted = await telemetryOf(backend('ann:s3cret'), '1m');
    expect(admitted.nodes).toEqual([
      {
        'interlock.backend': name,
        'interlock.node': `127.0.0.1:${server.port}`,
        'interlock.role': 'primary',
        ...place,
      },
    ]);
    expect(admitted.told).toEqual([
      expect.objectContaining({ name: 'lock acquire', attributes: expect.objectContaining(place) }),
      expect.objectContaining({ name: 'lock hold', attributes: expect.objectContaining(place) }),
    ]);
    expect(JSON.stringify([refused.told, refused.metrics, admitted])).not.toMatch(/\bann\b|s3cret/);
  });
});

it.each([
  ['db.example.com:5432', { 'server.address': 'db.example.com', 'server.port': 5432 }],
  ['::1:6379', { 'server.address': '::1', 'server.port': 6379 }],
  ['[::1]:5432', { 'server.address': '::1', 'server.port': 5432 }],
  ['/run/redis.sock', { 'server.address': '/run/redis.sock' }],
  ['locks (by the Sentinels a:26379, b:26379)', {}],
  ['memory', {}],
  ['redis://ann:s3cret@localhost:6379', {}],
  ['ann:s3cret@localhost:6379', {}],
  [undefined, {}],
])('a server that is called %j has the attributes %j', (node, attributes) => {
  expect(serverAttributes(node)).toEqual(attributes);
});
