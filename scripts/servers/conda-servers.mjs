/** Current server versions that Debian lacks, installed from conda-forge into `.tmp/conda` with micromamba. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../run.mjs';
import { downloadFolder } from './download-folder.mjs';

const TIMEOUT_MS = 600_000;

const PACKAGES = {
  'valkey-9': 'valkey-server=9',
  'redis-8': 'redis-server=8',
  'mysql-8.4': 'mysql-server=8.4',
  'mysql-9': 'mysql-server=9',
  'postgres-18': 'postgresql=18',
  'mongodb-8': 'mongodb=8',
  'rabbitmq-4': 'rabbitmq-server=4',
  'mosquitto-2': 'mosquitto=2',
};

/** @typedef {keyof typeof PACKAGES} CondaServer */

/** @param {CondaServer} name */
const prefixOf = (name) => join(downloadFolder('conda'), name);

/**
 * The folder of a server; undefined until it is completely installed.
 * @param {CondaServer} name
 */
export function findCondaServer(name) {
  return existsSync(join(prefixOf(name), 'installed')) ? prefixOf(name) : undefined;
}

/**
 * @param {CondaServer} name
 * @returns {Promise<string>} its folder
 */
export async function installCondaServer(name) {
  const prefix = prefixOf(name);
  if (findCondaServer(name)) return prefix;
  rmSync(prefix, { recursive: true, force: true });
  const args = [
    'create',
    '-q',
    '-y',
    '-p',
    prefix,
    '--override-channels',
    '-c',
    'conda-forge',
    PACKAGES[name],
  ];
  await run('micromamba', args, { timeout: TIMEOUT_MS });
  if (name.startsWith('mysql')) {
    const { command, template } = mysqlIn(prefix);
    const [mysqld, ...flags] = command;
    await run(mysqld, [...flags, `--datadir=${template}`, '--initialize-insecure'], { timeout: TIMEOUT_MS });
  }
  writeFileSync(join(prefix, 'installed'), '');
  return prefix;
}

/**
 * How to start a MySQL server, and an empty data directory: copying it is faster than initialising another.
 * @param {string} prefix
 * @returns {{ command: [string, ...string[]], template: string }}
 */
export function mysqlIn(prefix) {
  const asRoot = process.getuid?.() === 0 ? ['--user=root'] : [];
  return {
    command: [join(prefix, 'bin/mysqld'), '--no-defaults', ...asRoot, '--innodb-redo-log-capacity=8M'],
    template: join(prefix, 'template'),
  };
}
