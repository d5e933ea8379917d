// Takes the modules from its caller, so that one probe serves `import` and `require`.
'use strict';
const assert = require('node:assert/strict');

/**
 * @param {object} modules
 * @param {typeof import('@nestjs/core').NestFactory} modules.NestFactory
 * @param {typeof import('nestjs-interlock')} modules.entry
 * @param {typeof import('nestjs-interlock/mongodb')} modules.mongodb
 * @param {typeof import('nestjs-interlock/mysql')} modules.mysql
 * @param {typeof import('nestjs-interlock/postgres')} modules.postgres
 * @param {typeof import('nestjs-interlock/redis')} modules.redis
 * @param {typeof import('nestjs-interlock/testing')} modules.testing
 * @param {(name: string) => Promise<any>} modules.load
 */
exports.probe = async function probe({ NestFactory, entry, mongodb, mysql, postgres, redis, testing, load }) {
  for (const [name, value] of [...Object.entries(entry), ...Object.entries(testing)])
    if (typeof value === 'function') assert.equal(value.name, name);

  /** @param {Parameters<typeof entry.LockModule.forRoot>} options */
  const boot = (...options) =>
    NestFactory.createApplicationContext(entry.LockModule.forRoot(...options), {
      logger: false,
      abortOnError: false,
    });
  const { REDIS_URL = '', MONGODB_URL = '', MYSQL_URL = '', POSTGRES_URL = '' } = process.env;
  const backends = {
    memory: () => entry.memory(),
    ioredis: () => redis.redis(REDIS_URL),
    mongodb: () => mongodb.mongodb(MONGODB_URL),
    mysql2: () => mysql.mysql(MYSQL_URL),
    pg: () => postgres.postgres(POSTGRES_URL, { schema: 'public' }),
  };
  const installed = process.argv.includes('--with-clients');
  for (const [client, backend] of Object.entries(backends)) {
    if (installed || client === 'memory' || client === 'ioredis') {
      const app = await boot({ backend: backend(), prefix: 'interlock' });
      const locks = app.get(entry.LockService);
      assert.equal(await locks.using('k', async ({ fence }) => typeof fence), 'bigint');
      // The stack must show the library's own names, which lie deeper than the default ten frames.
      Error.stackTraceLimit = 20;
      await assert.rejects(locks.acquire(''), (error) => {
        assert(error instanceof entry.LockKeyError);
        // Bun omits the stack frames of tail calls
        if (!process.versions['bun']) assert.match(String(error.stack), /LockService\.acquire /);
        return true;
      });
      await app.close();
    } else {
      await assert.rejects(
        async () => boot({ backend: backend(), prefix: 'interlock' }),
        (error) => new RegExp(`npm install.*${client}`).test(String(error)),
      );
    }
  }
  // All entry points of one module format share their classes.
  assert.throws(
    () => redis.redis(''),
    (error) => Object.getPrototypeOf(error) === entry.LockConfigurationError.prototype,
  );
  if (installed) await probeNodeRedis({ entry, redis, load });
  await probePeers({ NestFactory, entry, load, installed });
};

/**
 * Probes a user-supplied node-redis client.
 *
 * @param {object} modules
 * @param {typeof import('nestjs-interlock')} modules.entry
 * @param {typeof import('nestjs-interlock/redis')} modules.redis
 * @param {(name: string) => Promise<any>} modules.load
 */
async function probeNodeRedis({ entry, redis, load }) {
  const { createClient } = await load('redis');
  const client = createClient({ url: process.env['REDIS_URL'] });
  client.on('error', () => undefined);
  const locks = new entry.LockService(redis.redis(client), { prefix: 'interlock' });
  assert.equal(await locks.using('k', async ({ fence }) => typeof fence), 'bigint');
  await locks.stop();
  client.destroy();
}

/**
 * Probes the entry points with optional peers. If a peer is missing, the error must name it.
 *
 * @param {object} modules
 * @param {typeof import('@nestjs/core').NestFactory} modules.NestFactory
 * @param {typeof import('nestjs-interlock')} modules.entry
 * @param {(name: string) => Promise<any>} modules.load
 * @param {boolean} modules.installed
 */
async function probePeers({ NestFactory, entry, load, installed }) {
  const peers = { terminus: '@nestjs/terminus', opentelemetry: '@opentelemetry/api' };
  if (!installed) {
    for (const [name, peer] of Object.entries(peers))
      await assert.rejects(load(`nestjs-interlock/${name}`), (error) => String(error).includes(peer));
    return;
  }
  const { LockHealthIndicator, LockHealthModule } = await load('nestjs-interlock/terminus');
  const { LockTelemetryModule } = await load('nestjs-interlock/opentelemetry');
  class AppModule {}
  const imports = [entry.LockModule.forRoot(), LockHealthModule, LockTelemetryModule.forRoot()];
  const app = await NestFactory.createApplicationContext({ module: AppModule, imports }, { logger: false });
  const health = await app.get(LockHealthIndicator).isHealthy('locks');
  assert.equal(health.locks.status, 'up');
  await app.get(entry.LockService).using('k', async () => undefined);
  await app.close();
}
