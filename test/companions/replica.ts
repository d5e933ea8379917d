import { Injectable, type ModuleMetadata, type NestApplicationOptions } from '@nestjs/common';
import { NestFactory, type AbstractHttpAdapter } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { createInterface } from 'node:readline';
import { currentLease, LockModule, type LockBackend, type LockModuleOptions } from '../../lib/index.js';
import { postgres } from '../../lib/backends/postgres/index.js';
import { redis } from '../../lib/backends/redis/index.js';
import { Gate } from '../support/gate.js';

/** The state of a request's lock at the end of its work. */
export interface Outcome {
  readonly order: string;
  readonly held: boolean;
  readonly fence: number;
}

/** The work of every request, which blocks until the test releases it. */
@Injectable()
export class Work {
  readonly gate = new Gate();

  async on(order: string): Promise<Outcome> {
    await this.gate.opened;
    const lease = currentLease();
    return { order, held: lease?.held ?? false, fence: Number(lease?.fence) };
  }
}

/** An application instance, in this process or a child process. */
export interface Replica {
  readonly url: string;
  /** Lets its work finish. */
  finish(): void;
  close(): Promise<void>;
}

/** Starts an application that provides locks and {@link Work}. */
export async function startReplica(
  backend: LockBackend,
  { imports = [], providers = [], ...metadata }: ModuleMetadata,
  adapter: AbstractHttpAdapter = new ExpressAdapter(),
  options: LockModuleOptions = {},
  nestOptions: NestApplicationOptions = {},
): Promise<Replica> {
  const root = {
    ...metadata,
    module: class Shop {},
    imports: [LockModule.forRoot({ backend, prefix: 'interlock', wait: '1m', ...options }), ...imports],
    providers: [Work, ...providers],
  };
  const app = await NestFactory.create(root, adapter, {
    logger: ['error'],
    abortOnError: false,
    ...nestOptions,
  });
  app.enableShutdownHooks();
  await app.listen(0, '127.0.0.1');
  return {
    url: await app.getUrl(),
    finish: () => app.get(Work).gate.open(),
    close: async () => app.close(),
  };
}

/** The Redis or PostgreSQL URL of an instance in a child process. */
export const serverUrl = process.argv[2] ?? '';

/**
 * Runs an instance as a child process. It prints its address, finishes its work on a line of input, and exits on
 * SIGTERM or with its parent.
 */
export async function serveReplica(
  metadata: ModuleMetadata,
  adapter?: AbstractHttpAdapter,
  options?: LockModuleOptions,
  nestOptions?: NestApplicationOptions,
): Promise<void> {
  const backend = serverUrl.startsWith('postgres')
    ? postgres(serverUrl, { schema: 'public' })
    : redis(serverUrl);
  const { url, finish } = await startReplica(backend, metadata, adapter, options, nestOptions);
  const input = createInterface(process.stdin);
  input.on('line', finish);
  input.on('close', () => process.exit(1));
  process.stdout.write(`${url}\n`);
}
