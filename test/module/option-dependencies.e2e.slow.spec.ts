import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import {
  forwardRef,
  Global,
  Inject,
  Injectable,
  Module,
  type DynamicModule,
  type ModuleMetadata,
  type Provider,
  type Type,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { JobService, LeaderOnly, Locked, LockModule, LockService, lockServiceToken } from 'nestjs-interlock';
import { closeLater } from '../support/apps/http-app.js';

declare const NEST_MAJOR: number;

type Imports = NonNullable<ModuleMetadata['imports']>;

/** A new class for each test, because `forRootAsync` changes its metadata. */
function settingsClass() {
  @Injectable()
  class Settings {
    @Locked('rotate')
    async rotate(): Promise<string> {
      return 'rotated';
    }

    @LeaderOnly()
    async audit(): Promise<string> {
      return 'audited';
    }
  }
  return Settings;
}

type Settings = InstanceType<ReturnType<typeof settingsClass>>;

function moduleWith(providers: Provider[], imports: Imports = []): Type {
  @Module({ imports, providers, exports: providers })
  class SettingsModule {}
  return SettingsModule;
}

function holderOf(token: string): Type {
  @Injectable()
  class Holder {
    constructor(@Inject(token) readonly settings: unknown) {}
  }
  return Holder;
}

/** Each provides the class as `SETTINGS`, and something that depends on it as `PREFIX`. */
const PATHS: Record<string, (type: Type) => Provider[]> = {
  'a factory': (type) => [
    type,
    { provide: 'SETTINGS', useExisting: type },
    { provide: 'PREFIX', inject: [type], useFactory: () => 'shop' },
  ],
  'useClass and an alias': (useClass) => [
    { provide: 'SETTINGS', useClass },
    { provide: 'PREFIX', useExisting: 'SETTINGS' },
  ],
  '@Inject in a constructor': (useClass) => [
    { provide: 'SETTINGS', useClass },
    { provide: 'PREFIX', useClass: holderOf('SETTINGS') },
  ],
  'an optional dependency': (useClass) => [
    { provide: 'SETTINGS', useClass },
    { provide: 'PREFIX', inject: [{ token: 'SETTINGS', optional: true }], useFactory: () => 'shop' },
  ],
};

const FORMS: Record<string, (providers: Provider[]) => Imports[number]> = {
  'a module': moduleWith,
  'a dynamic module': (providers) => ({ module: moduleWith([]), providers, exports: providers }),
  'a Promise': async (providers): Promise<DynamicModule> => ({
    module: moduleWith([]),
    providers,
    exports: providers,
  }),
  'a forward reference': (providers) => {
    const module = moduleWith(providers);
    return forwardRef(() => module);
  },
  'a re-exported module': (providers) => {
    const inner = moduleWith(providers);
    return { module: moduleWith([], [inner]), exports: [inner] };
  },
};

function lockModule(imports: Imports): DynamicModule {
  return LockModule.forRootAsync({ imports, inject: ['PREFIX'], useFactory: () => ({}) });
}

async function run(imports: Imports): Promise<string[]> {
  const app = closeLater(await Test.createTestingModule({ imports }).compile());
  const settings = (await app.init()).get<Settings>('SETTINGS');
  return [await settings.rotate(), await settings.audit()];
}

const WORKS = ['rotated', 'audited'];

describe.each(Object.entries(PATHS))(
  'forRootAsync that depends on a guarded class through %s',
  (_, provide) => {
    test.each(Object.entries(FORMS))('starts if it imports %s', async (_form, wrap) => {
      expect(await run([lockModule([wrap(provide(settingsClass()))])])).toEqual(WORKS);
    });

    test.each(['before', 'after'])(
      'starts, or names a remedy that works, if a global module %s it provides the class',
      async (position) => {
        const start = (isImported: boolean): Promise<string[]> => {
          const global = moduleWith(provide(settingsClass()));
          Global()(global);
          const imports = [global, lockModule(isImported ? [global] : [])];
          return run(position === 'before' ? imports : imports.reverse());
        };
        const refusal = /depends on \w+, .* Add SettingsModule to the imports of forRootAsync/;
        expect(await start(false).catch(String)).toEqual(
          NEST_MAJOR < 12 ? expect.stringMatching(refusal) : WORKS,
        );
        expect(await start(true)).toEqual(WORKS);
      },
    );
  },
);

test('forRootAsync starts with a guarded class of a global module that first waits for a connection', async () => {
  const type = settingsClass();
  Inject('CONNECTION')(type, undefined, 0);
  const global = moduleWith([
    { provide: 'CONNECTION', useFactory: () => nextTurn('open') },
    ...(PATHS['a factory']?.(type) ?? []),
  ]);
  Global()(global);
  expect(await run([global, lockModule([])])).toEqual(WORKS);
});

describe('forRootAsync that depends on a provider which injects a service of the module', () => {
  function storeWith(inject: (type: Type) => void): Type {
    @Injectable()
    class Store {}
    Inject('CONNECTION')(Store, undefined, 0);
    inject(Store);
    return Store;
  }

  async function start(store: Type, ...others: Provider[]): Promise<string> {
    const providers = [{ provide: 'CONNECTION', useFactory: () => nextTurn('open') }, store, ...others];
    const stores = { module: moduleWith([]), providers, exports: [store] };
    const locks = LockModule.forRootAsync({ imports: [stores], inject: [store], useFactory: () => ({}) });
    const root = { module: moduleWith([]), imports: [stores, locks] };
    closeLater(await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false }));
    return 'started';
  }

  test.each<[string, (type: Type) => void]>([
    ['LockService in its constructor', (type) => Inject(LockService)(type, undefined, 1)],
    ['its token in its constructor', (type) => Inject(lockServiceToken())(type, undefined, 1)],
    ['JobService in its constructor', (type) => Inject(JobService)(type, undefined, 1)],
    ['LockService into a property', (type) => Inject(LockService)(type.prototype as object, 'locks')],
  ])('explains the cycle for %s', async (_, inject) => {
    // Nest 12 finds the cycle first, and has its own messages.
    await expect(start(storeWith(inject))).rejects.toThrow(
      NEST_MAJOR < 12 ? /depends on Store.* Move the client/ : Error,
    );
  });

  test('starts if that service is another provider with the same token', async () => {
    const store = storeWith((type) => Inject(LockService)(type, undefined, 1));
    expect(await start(store, { provide: LockService, useValue: {} })).toBe('started');
  });
});
