import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const NEST_PEERS = join(import.meta.dirname, '../nest-peers/node_modules');

const PACKAGES = [
  'ioredis',
  'redlock',
  'redlock-universal',
  'redis-semaphore',
  '@verrou/core',
  'node-redisson',
  'murlock',
  '@anchan828/nest-redlock',
  'pg',
  'mysql2',
  'kysely',
  '@nestjs/core',
];

/** The names and versions of the measured packages. */
export async function versions(): Promise<string[]> {
  const found = await Promise.all(
    PACKAGES.map(async (name) => {
      const version = await versionOf(name);
      return version === undefined ? `${name} (not installed)` : `${name} ${version}`;
    }),
  );
  return found;
}

/** Read from the folder: not every package exports its package.json. */
async function versionOf(name: string): Promise<string | undefined> {
  for (const folder of [...(createRequire(import.meta.url).resolve.paths(name) ?? []), NEST_PEERS]) {
    try {
      const { version } = JSON.parse(await readFile(join(folder, name, 'package.json'), 'utf8')) as {
        version: string;
      };
      return version;
    } catch {
      // not in this folder
    }
  }
  return undefined;
}
