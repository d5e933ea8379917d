import type { DynamicModule, INestApplicationContext, Type } from '@nestjs/common';
import type { LockBackend } from 'nestjs-interlock';

export type Feature = 'election' | 'job' | 'queue' | 'signal';

export interface IdleTerms {
  readonly url: string;
  /** Separates deployments that share a server. */
  readonly prefix: string;
  readonly features: readonly Feature[];
  /** The number of queues, each with one consumer. */
  readonly queues: number;
  /** Default: one yearly job. */
  readonly jobs?: { readonly count: number; readonly cron: string };
}

const applications: INestApplicationContext[] = [];

/** Starts one more Nest application with default settings, which takes one lock and then has nothing to do. */
export async function startIdle({ url, prefix, features, queues, jobs }: IdleTerms): Promise<void> {
  const { count, cron } = jobs ?? { count: 1, cron: '0 0 1 1 *' };
  await import('reflect-metadata');
  const { NestFactory } = await import('@nestjs/core');
  const { Cron, ScheduleModule } = await import('@nestjs/schedule');
  const { LockModule, LockService, OncePerTick, OnElected } = await import('nestjs-interlock');
  const { Consumes, QueueModule } = await import('nestjs-interlock/queues');
  const { OnSignal, SignalModule } = await import('nestjs-interlock/signals');
  const parts: Record<Feature, () => { imports?: DynamicModule[]; providers: Type[] }> = {
    election: () => ({ providers: [providerWith(OnElected())] }),
    job: () => ({
      imports: [ScheduleModule.forRoot()],
      providers: Array.from({ length: count }, (_, index) =>
        providerWith(Cron(cron), OncePerTick({ job: `idle-${index}` })),
      ),
    }),
    queue: () => ({
      imports: [QueueModule.forRoot()],
      providers: Array.from({ length: queues }, (_, index) => providerWith(Consumes(`idle-${index}`))),
    }),
    signal: () => ({ imports: [SignalModule.forRoot()], providers: [providerWith(OnSignal('idle'))] }),
  };
  const used = features.map((feature) => parts[feature]());
  class Idle {}
  const root = {
    module: Idle,
    imports: [
      LockModule.forRoot({ backend: await backendAt(url), prefix }),
      ...used.flatMap(({ imports = [] }) => imports),
    ],
    providers: used.flatMap(({ providers }) => providers),
  };
  const application = await NestFactory.createApplicationContext(root, {
    logger: false,
    abortOnError: false,
  });
  applications.push(application);
  await application.get(LockService).using('idle', () => undefined);
}

export async function stopIdle(_terms: object): Promise<void> {
  await Promise.all(applications.splice(0).map((application) => application.close()));
}

function providerWith(...decorators: readonly unknown[]): Type {
  class Provider {
    async handle(): Promise<void> {}
  }
  const method = Object.getOwnPropertyDescriptor(Provider.prototype, 'handle');
  const decorated = Reflect.decorate(decorators as MethodDecorator[], Provider.prototype, 'handle', method);
  Object.defineProperty(Provider.prototype, 'handle', decorated);
  return Provider;
}

async function backendAt(url: string): Promise<LockBackend> {
  if (url.startsWith('redis:')) return (await import('nestjs-interlock/redis')).redis(url);
  if (url.startsWith('mongodb:')) return (await import('nestjs-interlock/mongodb')).mongodb(url);
  if (url.startsWith('mysql:')) return (await import('nestjs-interlock/mysql')).mysql(url);
  if (url.startsWith('http:')) return (await import('nestjs-interlock/etcd')).etcd(url);
  if (url.startsWith('zookeeper:'))
    return (await import('nestjs-interlock/zookeeper')).zookeeper(new URL(url).host);
  return (await import('nestjs-interlock/postgres')).postgres(url, { schema: 'public' });
}
