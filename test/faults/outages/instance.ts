import { Module, type INestApplicationContext, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, type LockBackend } from 'nestjs-interlock';
import type { OutageProxy } from '../../support/network/outage-proxy.js';

/** The place of an application in a run. The workloads choose their victims by index. */
export interface Role {
  readonly name: string;
  /** -1 for the rival. */
  readonly index: number;
  /** The rival connects directly, so no cut affects it. */
  readonly isRival: boolean;
}

export interface Instance extends Role {
  readonly app: INestApplicationContext;
  readonly locks: LockService;
}

/** An instance that reaches each server through a proxy of its own. */
export interface Victim extends Instance {
  readonly proxies: readonly OutageProxy[];
}

export type ModuleParts = Pick<ModuleMetadata, 'imports' | 'providers'>;

@Module({})
class AppModule {}

/**
 * Starts an application that has the default of every timer, except for the time limit of its startup.
 *
 * @param onWarning receives the warnings and errors of all instances, because Nest has one logger per process
 */
export async function startInstance(
  role: Role,
  backend: LockBackend,
  parts: readonly ModuleParts[],
  onWarning: (line: string) => void,
): Promise<Instance> {
  const options = {
    prefix: 'outages',
    identity: role.name,
    startTimeout: '2m',
    backend,
  } as const;
  const imports = [LockModule.forRoot(options), ...parts.flatMap((part) => part.imports ?? [])];
  const providers = parts.flatMap((part) => part.providers ?? []);
  // Nest's scheduler logs an error as an object.
  const warn = (message: unknown): void => onWarning(String(message));
  const app = await NestFactory.createApplicationContext(
    { module: AppModule, imports, providers },
    { logger: { log: () => undefined, warn, error: warn }, abortOnError: false },
  );
  const locks = app.get(LockService);
  await locks.using(`warm-up-${role.name}`, { wait: '2m' }, () => undefined);
  return { ...role, app, locks };
}
