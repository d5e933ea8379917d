/** Type tests for the backend factories. Checked by `npm run typecheck`, and never run. */
import { mongodb } from 'nestjs-interlock/mongodb';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';

const port = process.env['DB_PORT'];

export const withPortFromEnvironment = [mysql({ port }), postgres({ port }), redis({ port })];

/** The compiler reports the error of the last overload, which is also the one that `Parameters` describes. */
export const lastOverloadTakesOptions: [
  Parameters<typeof mysql>,
  Parameters<typeof postgres>,
  Parameters<typeof redis>,
] = [[{ port }], [{ port }], [{ port }]];

/** Like `ConfigService.getOrThrow`, whose type the compiler infers from the first overload. */
declare function setting<T>(name: string): T;

export const withUrlFromConfig = [
  mongodb(setting('URL'), { tls: true }),
  mysql(setting('URL'), { connectionLimit: 2 }),
  postgres(setting('URL'), { ssl: true }),
  redis(setting('URL'), { password: 'secret' }),
];

const url = process.env['DB_URL'];
const options = { host: 'localhost', port };

export const withUrlOrOptions = [mysql(url ?? options), postgres(url ?? options), redis(url ?? options)];

// @ts-expect-error -- a variable that is not set is no address
export const withUnsetUrl = redis(url);
