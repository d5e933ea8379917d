import { appendFile } from 'node:fs/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { settingsOf } from '../../../../lib/backends/mongodb/mongodb-settings.js';
import { Certificate } from '../../../support/servers/certificate.js';
import { mongodbProxies } from '../../../support/network/mongodb-protocol.js';
import { freePort } from '../../../support/network/ports.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { increment, open, openError } from './connections.js';

const REQUIRED = ['find', 'insert', 'update', 'remove'];
let server: MongodbServer;
let url: string;
beforeAll(async () => {
  server = await MongodbServer.startReplicated();
  url = server.urlFor(await server.enableAuth());
}, 120_000);
afterAll(() => server.stop());

describe('settings', () => {
  it.each([
    [{ collection: 'system.locks' }, 'collection is'],
    [{ database: 'a.b' }, 'database is'],
    [{ requestTimeout: 0 }, 'requestTimeout'],
    [{ create: 'no' }, 'create is'],
    [{ maxPoolSize: 5 }, 'for an existing client'],
  ])('rejects %j', (settings, message) => {
    expect(() => settingsOf(new MongoClient(url), settings as object)).toThrow(message);
  });

  it('lets options override the URL, and leaves one connection for the change stream', async () => {
    expect(settingsOf(`${url}?maxPoolSize=5`).maxConcurrency).toBe(4);
    await using connection = await open(`${url}?maxpoolsize=5`, { maxPoolSize: 1 });
    expect(connection.canWatch).toBe(false);
    expect(connection.warnings).toEqual([expect.stringContaining('Increase maxPoolSize')]);
  });
});

describe('the collection', () => {
  it('is created with its TTL index by concurrent starts with the role readWrite', async () => {
    const connections = await Promise.all([1, 2, 3].map(() => open(url, { collection: 'fresh' })));
    await Promise.all(connections.map((connection) => connection.close()));
    expect(connections.flatMap(({ warnings }) => warnings)).toEqual([]);
    expect(connections[0]?.canWatch).toBe(true);
    expect((await server.collection('fresh').indexes())[1]).toMatchObject({
      key: { deleteAt: 1 },
      expireAfterSeconds: 0,
    });
    expect(await server.collection('fresh').countDocuments()).toBe(0);
  });

  it('is not created or indexed with create: false', async () => {
    const options = { collection: 'manual', create: false };
    expect(await openError(url, options)).toMatch(/^denied: .*app.manual does not exist/);
    expect(await server.db.listCollections({ name: 'manual' }).toArray()).toHaveLength(0);
    await server.db.createCollection('manual');
    await using connection = await open(url, options);
    expect(connection.warnings).toEqual([expect.stringContaining('TTL index of app.manual is missing')]);
  });

  it.each([
    ['collation', { create: 'collation', collation: { locale: 'en', strength: 2 } }],
    ['view', { create: 'view', viewOn: 'other' }],
    ['capped', { create: 'capped', capped: true, size: 4096 }],
    ['TTL', { createIndexes: 'TTL', indexes: [{ name: 'a', key: { at: 1 }, expireAfterSeconds: 1 }] }],
    ['unique', { createIndexes: 'unique', indexes: [{ name: 'a', key: { name: 1 }, unique: true }] }],
  ])('is rejected if unsuitable: %s', async (collection, command) => {
    await server.db.command(command);
    expect(await openError(url, { collection })).toMatch(
      new RegExp(`^denied: .* (is|has) .*${collection}.*of their own`),
    );
  });

  it('is rejected for its collation even if the user cannot list it', async () => {
    await server.db.createCollection('hidden', { collation: { locale: 'en', numericOrdering: true } });
    const user = await server.createUser('hidden', REQUIRED, 'hidden');
    expect(await openError(server.urlFor(user), { collection: 'hidden' })).toMatch(
      /^denied: .*has a collation/,
    );
  });
});

describe('the user', () => {
  it('is rejected with a wrong password or authSource, or without credentials', async () => {
    const error = await openError(url.replace('secret', 'hunter'));
    expect(error).toMatch(/^denied: .*authentication failed against the database "app"/);
    expect(error).not.toContain('hunter');
    expect(await openError(`${url}?authSource=admin`)).toMatch(/^denied: .*database "admin".*set authSource/);
    expect(await openError(server.url)).toMatch(/^denied: .*add a user and password/);
  });

  it.each(REQUIRED)('is rejected without the action %s', async (action) => {
    const user = await server.createUser(
      `no-${action}`,
      REQUIRED.filter((other) => other !== action),
    );
    expect(await openError(server.urlFor(user))).toMatch(
      /^denied: .*find, insert, update and remove on app.interlock/,
    );
  });

  it('gets warnings without createIndex and changeStream', async () => {
    const minimal = server.urlFor(await server.createUser('minimal', REQUIRED));
    await using connection = await open(minimal);
    expect(connection.warnings).toEqual([
      expect.stringContaining('TTL index'),
      expect.stringContaining('action changeStream'),
    ]);
    expect(connection.canWatch).toBe(false);
    expect(await connection.nodes(10_000)).toMatchObject([
      { role: 'primary', state: 'up', version: await server.version() },
    ]);
    await using withoutCreate = await open(minimal, { create: false });
    expect(withoutCreate.warnings).toHaveLength(1);
  });
});

describe('the server', () => {
  it('is retried while it is unreachable', async () => {
    expect(await openError(`mongodb://127.0.0.1:${await freePort()}`)).toMatch(
      /^unknown: .*cannot be reached .*ECONNREFUSED/,
    );
  });

  it('is rejected if replicaSet names another set', async () => {
    expect(await openError(`${url}?replicaSet=other`)).toMatch(
      /^denied: .*not a member of the replica set "other"/,
    );
  });

  it('needs directConnection if its advertised name is unreachable', async () => {
    // Both proxies advertise the second one.
    const [published, internal] = await mongodbProxies([server.port, server.port]);
    await internal!.stop();
    try {
      const outside = url.replace(`${server.port}`, `${published!.port}`);
      expect(await openError(outside)).toMatch(
        new RegExp(`names its members 127.0.0.1:${internal!.port}.*directConnection=true`),
      );
      await using connection = await open(`${outside}?directConnection=true`);
      expect(connection.warnings).toEqual([]);
    } finally {
      await published!.stop();
    }
  });

  it.each([
    [14, /^denied: .*does not support update pipelines/],
    [10_107, /^unknown: /],
  ])('is classified by the error %d of the first write', async (errorCode, expected) => {
    await server.failPoint('failCommand', { failCommands: ['findAndModify'], errorCode }, { times: 1 });
    expect(await openError(url)).toMatch(expected);
  });

  it('is reached over TLS, and mismatched TLS settings are explained', async () => {
    const certificate = await Certificate.issue();
    await appendFile(certificate.keyFile, await certificate.read());
    const secure = await MongodbServer.start(
      '--tlsMode=allowTLS',
      `--tlsCertificateKeyFile=${certificate.keyFile}`,
      `--tlsCAFile=${certificate.file}`,
      '--tlsAllowConnectionsWithoutCertificates',
    );
    try {
      expect(await openError(`${secure.url}?tls=true`)).toMatch(
        /^denied: .*not trusted.*tlsCAFile.*no CA, tlsAllowInvalidCertificates=true/,
      );
      await (await open(`${secure.url}?tls=true&tlsAllowInvalidCertificates=true`))[Symbol.asyncDispose]();
      expect(await openError(`${url}?tls=true`)).toContain('check that `tls`');
      expect(await openError(secure.url, { tls: true, tlsCAFile: `${certificate.file}.missing` })).toMatch(
        /^denied: .*ENOENT/,
      );
      for (const tlsMode of ['preferTLS', 'requireTLS']) await secure.admin({ setParameter: 1, tlsMode });
      expect(await openError(secure.url)).toContain('check that `tls`');
      await using connection = await open(secure.url, { tls: 'true', tlsCAFile: certificate.file });
      expect(await increment(connection)).toBe(1);
      expect([connection.isReplicated, connection.canWatch, connection.warnings]).toEqual([false, false, []]);
    } finally {
      await secure.stop();
      await certificate.remove();
    }
  }, 120_000);
});
