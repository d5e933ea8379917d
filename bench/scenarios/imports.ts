import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from '../harness/built-package.js';
import { libraries } from '../libraries/index.js';
import { extraColumn, spreadColumns } from './columns.js';
import { entriesOf, type Scenario, type Entry, type Measurement } from './scenario.js';

const bench = fileURLToPath(new URL('..', import.meta.url));
const built = new URL('../../dist/', import.meta.url);

/** Packages that an application has already loaded. */
const THERE = ['reflect-metadata', '@nestjs/common', '@nestjs/core', 'ioredis'];

const ALONE = 'alone, with all they need';

export const imports: Scenario = {
  name: 'import',
  title: 'Import, in a new process: what it adds to Nest and ioredis, and alone',
  rounds: 5,
  warmUp: false,
  columns: [...spreadColumns('ms', 1), extraColumn(ALONE, 1)],
  targets: [],
  entries: [
    { name: 'nestjs-interlock', measure: () => importOf(ours('index.js')) },
    { name: 'nestjs-interlock, …/redis', measure: () => importOf(ours('index.js', 'redis.js')) },
    ...others({
      redlock: ['redlock'],
      'redlock-universal': ['redlock-universal'],
      'redis-semaphore': ['redis-semaphore'],
      verrou: ['@verrou/core', '@verrou/core/drivers/redis'],
      'node-redisson': ['node-redisson'],
    }),
  ],
};

/** Each entry point on top of the package that it requires. */
export const ownImports: Scenario = {
  name: 'import-own',
  title: 'Import of each part, in a new process: what it adds to the package that it is for',
  rounds: 9,
  warmUp: false,
  columns: spreadColumns('ms', 1),
  ...addedTo({
    'nestjs-interlock to @nestjs/core': {
      there: ['reflect-metadata', '@nestjs/core'],
      file: 'index.js',
    },
    'nestjs-interlock/redis to ioredis': { there: ['ioredis'], file: 'redis.js' },
  }),
};

interface Part {
  readonly there: readonly string[];
  readonly file: string;
}

function addedTo(parts: Readonly<Record<string, Part>>): Pick<Scenario, 'entries' | 'targets'> {
  const all = Object.entries(parts);
  return {
    entries: all.map(([name, { there, file }]) => ({
      name,
      async measure() {
        await build();
        return { values: [await importMs(there, ours(file))], calls: 0, acquisitions: 0 };
      },
    })),
    targets: [],
  };
}

function others(packages: Readonly<Record<string, readonly string[]>>): Entry[] {
  const known = libraries.filter(({ name }) => name in packages);
  return entriesOf(known, ({ name }) => importOf(packages[name] ?? []));
}

async function importOf(specifiers: readonly string[]): Promise<Measurement> {
  await build();
  const addedMs = await importMs(THERE, specifiers);
  const aloneMs = await importMs([], specifiers);
  return { values: [addedMs], calls: 0, acquisitions: 0, extra: { [ALONE]: aloneMs } };
}

function ours(...files: readonly string[]): string[] {
  return files.map((file) => new URL(file, built).href);
}

async function importMs(there: readonly string[], specifiers: readonly string[]): Promise<number> {
  const args = ['meters/import-time.mjs', ...there, '--', ...specifiers];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: bench });
  return Number(stdout);
}
