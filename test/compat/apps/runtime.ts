/**
 * Startup and remote control of the compatibility applications. They use public names only, so the same code runs on
 * every release.
 *
 *     node <application>.js <backend> <url> <namespace> [no-create]
 */
import { LockModule, type LockBackend } from 'nestjs-interlock';
import type { QueueTransaction } from 'nestjs-interlock/queues';

export type BackendKind = 'redis' | 'redlock' | 'postgres' | 'mysql' | 'mongodb' | 'zookeeper' | 'etcd';

export type Commands = Record<string, (...args: never[]) => Promise<unknown>>;

export interface Request {
  readonly id: number;
  readonly command: string;
  readonly args: readonly unknown[];
}

export interface Response {
  /** The id of the request; 0 reports that the application has started. */
  readonly id: number;
  readonly value?: unknown;
  readonly error?: string;
}

const [kind, url, name, mode] = process.argv.slice(2) as [BackendKind, string, string, string?];
const create = mode !== 'no-create';
export { kind };

/** Imported on demand, because earlier releases lack some of these entry points. */
const BACKENDS = {
  redis: async () => (await import('nestjs-interlock/redis')).redis(url),
  redlock: async () =>
    (await import('nestjs-interlock/redis')).redlock({ nodes: url.split(','), durable: true }),
  postgres: async () =>
    (await import('nestjs-interlock/postgres')).postgres(url, { schema: 'public', name, create }),
  mysql: async () => (await import('nestjs-interlock/mysql')).mysql(url, { name, create }),
  mongodb: async () => (await import('nestjs-interlock/mongodb')).mongodb(url),
  zookeeper: async () => (await import('nestjs-interlock/zookeeper')).zookeeper(url),
  etcd: async () => (await import('nestjs-interlock/etcd')).etcd(url),
};

export const backend: LockBackend = await BACKENDS[kind]();

export const lockOptions = {
  backend,
  prefix: name,
  // the machine may be slow
  callTimeout: '10s',
  startTimeout: '1m',
  leadership: { ttl: '5s' },
} as const;

export const lockModule = LockModule.forRoot(lockOptions);

/** Opens a connection of the application's own to the SQL database. */
export async function connect(): Promise<QueueTransaction & { end(): Promise<void> }> {
  if (kind === 'mysql') return (await import('mysql2/promise')).createConnection(url);
  const client = new (await import('pg')).Client(url);
  await client.connect();
  return client;
}

/** Runs commands for the parent process, and exits with it. */
export function serve(commands: Commands): void {
  const respond = (response: Response): void => void process.send?.(response);
  process.on('message', ({ id, command, args }: Request) => {
    commands[command]?.(...(args as never[])).then(
      (value) => respond({ id, value }),
      (error: unknown) => respond({ id, error: String(error) }),
    );
  });
  process.on('disconnect', () => process.exit());
  respond({ id: 0 });
}
