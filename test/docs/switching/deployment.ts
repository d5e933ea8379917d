import type { ModuleMetadata, Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import type { OldLock } from './old-locks.js';

const REPLICAS = 2;

/** The code of one instance. */
export interface Application<Service> {
  readonly imports: NonNullable<ModuleMetadata['imports']>;
  readonly service: Type<Service>;
  /** Closed after the application. */
  readonly oldLock?: OldLock | undefined;
}

export function lockModule(
  url: string,
  prefix: string,
  name?: string,
): ReturnType<typeof LockModule.forRoot> {
  return LockModule.forRoot({
    ...(name && { name }),
    backend: redis(url),
    prefix,
    wait: '1m',
    callTimeout: '20s',
  });
}

/** Nest applications, each with its own connections, that are replaced one at a time. */
export class Deployment<Service> {
  private readonly instances: (Application<Service> & { readonly app: TestingModule })[] = [];

  /** @param exercise called after each start and stop, with the service of each running instance */
  constructor(private readonly exercise: (services: Service[]) => Promise<unknown>) {}

  /** Starts each instance of a version before it stops an older one. */
  async rollOut(version: () => Application<Service>): Promise<void> {
    for (let replica = 0; replica < REPLICAS; replica++) {
      const application = version();
      const { imports, service } = application;
      const app = await Test.createTestingModule({ imports, providers: [service] }).compile();
      this.instances.push({ ...application, app });
      await app.init();
      await this.exerciseAll();
      if (this.instances.length <= REPLICAS) continue;
      await this.stopOldest();
      await this.exerciseAll();
    }
  }

  async stop(): Promise<void> {
    while (this.instances.length > 0) await this.stopOldest();
  }

  private exerciseAll(): Promise<unknown> {
    return this.exercise(this.instances.map(({ app, service }) => app.get(service)));
  }

  private async stopOldest(): Promise<void> {
    const oldest = this.instances.shift();
    await oldest?.app.close();
    await oldest?.oldLock?.close();
  }
}
