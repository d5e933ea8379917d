/** Type tests for the backend factories. Checked by `npm run typecheck`, and never run. */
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
