/** `npm run test:servers`: runs the lock contract on the newest Redis, MySQL and PostgreSQL from conda-forge. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { installCondaServer } from './conda-servers.mjs';
import { findProgram } from './servers.mjs';
import { root, script } from './run.mjs';

await script(async () => {
  if (!findProgram('micromamba'))
    throw new Error('micromamba is missing. Install it to download the servers from conda-forge.');
  const env = {
    ...process.env,
    INTERLOCK_REDIS_SERVER: join(await installCondaServer('redis-8'), 'bin/redis-server'),
    INTERLOCK_POSTGRES: join(await installCondaServer('postgres-18'), 'bin'),
    INTERLOCK_MYSQL: await installCondaServer('mysql-9'),
    INTERLOCK_MYSQL_URL: '',
    INTERLOCK_SAMPLE: 'true',
  };
  const files = ['redis', 'postgres', 'mysql-variants'].map((name) => `test/conformance/${name}.spec.ts`);
  const args = ['scripts/test.mjs', '--selectProjects', 'nest-12', '--runTestsByPath', ...files];
  process.exitCode = spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit', env }).status ?? 1;
});
