/** `npm run test:servers`: runs the lock contract on the newest Redis, MySQL and PostgreSQL, and etcd's tests on 3.5. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { installCondaServer } from '../servers/conda-servers.mjs';
import { findProgram } from '../servers/programs.mjs';
import { root, script } from '../run.mjs';
import { unpackEtcd35 } from '../servers/debian-servers.mjs';

await script(async () => {
  if (!findProgram('micromamba'))
    throw new Error('micromamba is missing. Install it to download the servers from conda-forge.');
  const env = {
    ...process.env,
    INTERLOCK_REDIS_SERVER: join(await installCondaServer('redis-8'), 'bin/redis-server'),
    INTERLOCK_POSTGRES: join(await installCondaServer('postgres-18'), 'bin'),
    INTERLOCK_MYSQL: await installCondaServer('mysql-9'),
    INTERLOCK_MYSQL_URL: '',
    INTERLOCK_ETCD: await unpackEtcd35(),
    INTERLOCK_SAMPLE: 'true',
  };
  const files = ['test/conformance/(redis|postgres|mysql-variants|etcd)[.]', 'test/backends/etcd/'];
  const args = ['scripts/test/main.mjs', ...files, '--selectProjects', 'nest-12'];
  process.exitCode = spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit', env }).status ?? 1;
});
