/** Type tests for the backend factories. Checked by `npm run typecheck`, and never run. */
import type { RedisOptions } from 'ioredis';
import type { MongoClientOptions } from 'mongodb';
import type { PoolOptions } from 'mysql2';
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis, redlock } from 'nestjs-interlock/redis';
import type { PoolConfig } from 'pg';

const port = process.env['DB_PORT'];

export const withPortFromEnvironment = [
  mysql({ port }),
  postgres({ schema: 'public', port }),
  redis({ port }),
];

/** The compiler reports the error of the last overload, which is also the one that `Parameters` describes. */
export const lastOverloadTakesOptions: [
  Parameters<typeof mysql>,
  Parameters<typeof postgres>,
  Parameters<typeof redis>,
] = [[{ port }], [{ port, schema: 'locks' }], [{ port }]];

/** Like `ConfigService.getOrThrow`, whose type the compiler infers from the first overload. */
declare function setting<T>(name: string): T;

export const withUrlFromConfig = [
  mongodb(setting('URL'), { tls: true }),
  mysql(setting('URL'), { connectionLimit: 2 }),
  postgres(setting('URL'), { schema: 'public', ssl: true }),
  redis(setting('URL'), { password: 'secret' }),
];

const url = process.env['DB_URL'];
const options = { host: 'localhost', port };

export const withUrlOrOptions = [
  mysql(url ?? options),
  postgres({ url, ...options, schema: process.env['LOCK_SCHEMA'] }),
  redis(url ?? options),
];

// @ts-expect-error -- a variable that is not set is no address
export const withUnsetUrl = redis(url);

interface Address {
  host: string;
  port: number;
}
declare const typed: {
  address: Address;
  redis: RedisOptions;
  postgres: PoolConfig;
  mysql: PoolOptions;
  mongodb: MongoClientOptions;
};

export const withTypedOptions = [
  [redis(typed.address), redis(typed.redis), redis('redis://', typed.redis), redis(url ?? typed.redis)],
  [redis({ cluster: [typed.address], redisOptions: typed.redis }), redis({ sentinels: [typed.address] })],
  [redlock({ nodes: [typed.address, typed.redis] })],
  [
    postgres({ ...typed.address, schema: 'locks' }),
    postgres({ ...typed.postgres, schema: 'locks' }),
    postgres('postgres://', { schema: 'public', ...typed.postgres }),
  ],
  [mysql(typed.address), mysql(typed.mysql), mysql('mysql://', typed.mysql)],
  [mongodb('mongodb://', typed.mongodb)],
];

export const withWrongOwnOption = [
  // @ts-expect-error -- a duration
  redis({ lockDelay: true }),
  // @ts-expect-error -- a string
  postgres({ schema: 1 }),
  // @ts-expect-error -- the schema is required
  postgres('postgres://'),
  // @ts-expect-error -- a string
  mysql({ schema: 1 }),
  // @ts-expect-error -- a string
  mongodb('mongodb://', { collection: 1 }),
];

// @ts-expect-error -- it must be awaited
export const withPromise = redis(Promise.resolve('redis://'));

// @ts-expect-error -- a list belongs in `cluster`
export const withList = redis(['redis://']);

export const withUntypedOptions = [
  redis(setting<Record<string, unknown>>('redis')),
  postgres({ ...setting<Record<string, string>>('postgres'), schema: 'locks' }),
];

interface Config {
  get(name: string): string;
}
interface Prisma {
  $connect(): Promise<void>;
}
interface Drizzle {
  $client: object;
}
interface DataSource {
  createQueryRunner(): object;
}

export const withMethodInLiteral = redis({ host: 'localhost', get: () => 1 });

export const withOtherObject = [
  // @ts-expect-error -- it must be called
  redis(() => options),
  // @ts-expect-error -- a ConfigService
  redis(setting<Config>('config')),
  // @ts-expect-error -- a Prisma client
  postgres(setting<Prisma>('prisma'), { schema: 'public' }),
  // @ts-expect-error -- a Drizzle database
  postgres(setting<Drizzle>('drizzle'), { schema: 'public' }),
  // @ts-expect-error -- a DataSource of TypeORM
  mysql(setting<DataSource>('typeorm')),
];
