/** Nest 12.8 starts the dependencies of a global module before it, and closes them after it. */
import { describe, expect, test } from '@jest/globals';
import { Global, Injectable, Module, type ModuleMetadata, type Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { LastModule } from '../../lib/module/last.module.js';
import { setModuleRank } from '../../lib/nest/internals/module-order.js';

declare const NEST_MAJOR: number;

type Imports = NonNullable<ModuleMetadata['imports']>;

/** Creates new classes, because `forRootAsync` changes their metadata. */
function migrations(isFromFactory = false) {
  const calls: string[] = [];
  @Injectable()
  class Migrations {
    @Locked('schema')
    async run(hook: string): Promise<void> {
      calls.push(hook);
    }

    onModuleInit = () => this.run('onModuleInit');
    onApplicationShutdown = () => this.run('onApplicationShutdown');
  }
  const provider: Provider = isFromFactory
    ? { provide: 'migrations', useFactory: () => new Migrations() }
    : { provide: 'migrations', useClass: Migrations };
  @Module({ providers: [provider], exports: [provider] })
  class MigrationsModule {}
  return { calls, MigrationsModule };
}

async function compile(imports: Imports) {
  const warnings: string[] = [];
  const note = (message: unknown): void => void warnings.push(String(message));
  const logger = { log: () => undefined, warn: note, error: note };
  return { warnings, module: await Test.createTestingModule({ imports }).setLogger(logger).compile() };
}

/** Starts and closes an application, and returns its warnings. */
async function run(imports: Imports, isRankIgnored = false): Promise<string[]> {
  const { module, warnings } = await compile(imports);
  if (isRankIgnored) setModuleRank(0, LastModule, module.get(ModulesContainer));
  await (await module.init()).close();
  return warnings;
}

const BOTH_HOOKS = ['onModuleInit', 'onApplicationShutdown'];

describe('a guarded method works in the first and the last lifecycle hook', () => {
  test.each([
    ['a class', false],
    ['a factory', true],
  ])('of %s that forRootAsync injects', async (_, isFromFactory) => {
    const { calls, MigrationsModule } = migrations(isFromFactory);
    const options = { imports: [MigrationsModule], inject: ['migrations'], useFactory: () => ({}) };
    expect(await run([LockModule.forRootAsync(options)])).toEqual([]);
    expect(calls).toEqual(BOTH_HOOKS);
  });

  test('of a factory that an earlier global module injects', async () => {
    const { calls, MigrationsModule } = migrations(true);
    @Global()
    @Module({
      imports: [MigrationsModule],
      providers: [{ provide: 'database', inject: ['migrations'], useFactory: () => ({}) }],
    })
    class DatabaseModule {}
    expect(await run([DatabaseModule, LockModule.forRoot()])).toEqual([]);
    expect(calls).toEqual(BOTH_HOOKS);
  });
});

test('a factory that sees a local and a global lock service gets the one that starts first', async () => {
  class Seats {
    @Locked('seat')
    async isLockedIn(locks: LockService): Promise<boolean> {
      return (await locks.inspect('seat')) !== null;
    }
  }
  @Module({
    imports: [LockModule.forRoot({ global: false, prefix: 'local' })],
    providers: [{ provide: Seats, useFactory: () => new Seats() }],
  })
  class FeatureModule {}
  const globalLocks = LockModule.forRoot();
  @Module({ providers: [{ provide: 'global', useExisting: LockService }] })
  class OtherModule {}
  const { module } = await compile([FeatureModule, globalLocks, OtherModule]);
  await module.init();
  const isLocked = await module.get(Seats).isLockedIn(module.get('global'));
  await module.close();
  // On Nest 10, they start in the order of their imports.
  expect(isLocked).toBe(NEST_MAJOR > 10);
});

describe('if Nest ignores the order of the hooks', () => {
  test('startup warns once for all lock services, and names the consequence', async () => {
    expect(await run([LockModule.forRoot(), LockModule.forRoot({ name: 'other' })], true)).toEqual([
      expect.stringMatching(/ignores the order .* the locks can close before queue workers/),
    ]);
  });

  test('a dependency of forRootAsync can still lock in onModuleInit', async () => {
    const { calls, MigrationsModule } = migrations();
    Global()(MigrationsModule);
    const options = { imports: [MigrationsModule], inject: ['migrations'], useFactory: () => ({}) };
    const { module } = await compile([MigrationsModule, LockModule.forRootAsync(options)]);
    setModuleRank(0, LastModule, module.get(ModulesContainer));
    module.get<{ onApplicationShutdown: unknown }>('migrations').onApplicationShutdown = undefined;
    await (await module.init()).close();
    expect(calls).toEqual(['onModuleInit']);
  });
});

test('a testing module that also starts an application does not warn', async () => {
  const { module, warnings } = await compile([LockModule.forRoot()]);
  await module.init();
  await (await module.createNestApplication().init()).close();
  expect(warnings).toEqual([]);
});
