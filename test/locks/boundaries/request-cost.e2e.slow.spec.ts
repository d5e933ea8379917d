/** Which requests are tracked. The first test needs a process in which nothing has installed the hook. */
import { afterEach, describe, expect, jest, test } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Logger,
  Module,
  Optional,
  Scope,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type ModuleMetadata,
  type Type,
} from '@nestjs/common';
import { APP_INTERCEPTOR, ExternalContextCreator, ModuleRef } from '@nestjs/core';
import { lastValueFrom, of } from 'rxjs';
import {
  InjectLocks,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { findRequestScope } from '../../../lib/core/boundaries/request-scope.js';
import { failure } from '../../support/failure.js';
import { turns } from '../../support/apps/guarded-app.js';
import { serve } from '../../support/apps/http-app.js';

const HOLD = { holdUntil: 'request' } as const;

afterEach(() => void jest.restoreAllMocks());

test('requestScope: false patches Nest only once a LockInterceptor is declared', async () => {
  const interceptOf = async (metadata: ModuleMetadata): Promise<unknown> => {
    const creator = (await serve(metadata)).app.get(ExternalContextCreator);
    return Reflect.get(Reflect.get(creator, 'interceptorsConsumer') as object, 'intercept');
  };
  @Controller()
  class Api {
    @Get() @Locked('k') async get(): Promise<void> {}
  }
  const original = await interceptOf({});
  const imports = [LockModule.forRoot({ requestScope: false })];
  expect(await interceptOf({ imports, controllers: [Api] })).toBe(original);
  LockInterceptor.on('k');
  expect(await interceptOf({ imports: [LockModule.forRoot({ requestScope: false })] })).not.toBe(original);
});

/** A controller that reports whether its request has a scope. */
function controllerOf(path: string, dependency?: Type | string | typeof ModuleRef, interceptor?: Type): Type {
  @Controller(path)
  @UseInterceptors(...(interceptor ? [interceptor] : []))
  class Api {
    constructor(
      @Optional() @Inject('missing') readonly missing: unknown,
      @Optional() @Inject(dependency ?? 'missing') readonly used: unknown,
    ) {}

    @Get() get(): boolean {
      return findRequestScope() !== undefined;
    }
  }
  return Api;
}

/** Whether the requests of the controller, and of an unrelated one, have a scope. */
async function scopesOf(controller: Type, metadata: ModuleMetadata = {}, options: LockModuleOptions = {}) {
  const { get } = await serve({
    ...metadata,
    imports: [LockModule.forRoot(options), ...(metadata.imports ?? [])],
    controllers: [controller, controllerOf('unrelated')],
  });
  return [(await get('/subject')).body, (await get('/unrelated')).body];
}

@Injectable()
class Imperative {
  constructor(readonly locks: LockService) {}

  intercept(_: ExecutionContext, next: CallHandler) {
    return next.handle();
  }
}

describe('by default', () => {
  @Injectable()
  class Plain {
    @Locked('k') async run(): Promise<void> {}
  }
  @Injectable()
  class Declaring {
    @Locked('k', HOLD) async run(): Promise<void> {}
  }
  @Injectable({ scope: Scope.REQUEST })
  class PerRequest {
    constructor(readonly declaring: Declaring) {}
  }
  @Injectable()
  class Indirect {
    @Inject(Declaring) readonly declaring!: Declaring;
  }
  @Injectable()
  class Named {
    constructor(@InjectLocks('other') readonly locks: LockService) {}
  }
  @Module({
    imports: [LockModule.forRoot({ name: 'other', requestScope: false })],
    providers: [
      Plain,
      Declaring,
      Indirect,
      PerRequest,
      Imperative,
      Named,
      { provide: 'made', inject: [LockService], useFactory: () => ({}) },
    ],
    exports: [Plain, Declaring, Indirect, PerRequest, Imperative, Named, 'made'],
  })
  class Services {}

  test.each([
    ['nothing', undefined, false],
    ['a service with plain @Locked', Plain, false],
    ['a service that declares holdUntil', Declaring, true],
    ['that service through a property of another', Indirect, true],
    ['that service through a request-scoped one', PerRequest, true],
    ['LockService', LockService, true],
    ['a service that injects LockService', Imperative, true],
    ['a service that injects a named one', Named, true],
    ['the result of a factory that injects it', 'made', true],
    ['ModuleRef', ModuleRef, true],
  ])('a controller that injects %s has a scope only if it can need one', async (_, dependency, expected) => {
    expect(await scopesOf(controllerOf('subject', dependency), { imports: [Services] })).toEqual([
      expected,
      false,
    ]);
  });

  test.each([
    ['a plain LockInterceptor', () => LockInterceptor.on('k'), false],
    ['a LockInterceptor with holdUntil', () => LockInterceptor.on('k', HOLD), true],
    ['an interceptor that injects LockService', () => Imperative, true],
  ])('%s counts for its controller, or for all if it is global', async (_, create, expected) => {
    expect(await scopesOf(controllerOf('subject', undefined, create()))).toEqual([expected, false]);
    const providers = [{ provide: APP_INTERCEPTOR, useClass: create() }];
    expect(await scopesOf(controllerOf('subject'), { providers })).toEqual([expected, expected]);
  });

  test('a request-scoped global interceptor counts for all', async () => {
    const providers = [{ provide: APP_INTERCEPTOR, useClass: Imperative, scope: Scope.REQUEST }];
    expect(await scopesOf(controllerOf('subject'), { providers })).toEqual([true, true]);
  });
});

test.each([
  [{ requestScope: true }, true],
  [{ requestScope: false }, false],
])('the options %j apply to every request', async (options, expected) => {
  const scopes = await scopesOf(controllerOf('subject', LockService), {}, options);
  expect(scopes).toEqual([expected, expected]);
});

test('a controller still inherits the request scope of a dependency', async () => {
  let created = 0;
  @Injectable({ scope: Scope.REQUEST })
  class PerRequest {
    readonly id = ++created;
  }
  @Controller()
  class Api {
    constructor(private readonly perRequest: PerRequest) {}

    @Get() get(): number {
      return this.perRequest.id;
    }
  }
  // delays the controller until LockModule has inspected it
  const slow = { provide: 'slow', useFactory: () => turns() };
  const { get } = await serve({
    imports: [LockModule.forRoot()],
    controllers: [Api],
    providers: [PerRequest, slow],
  });
  expect([(await get('/')).body, (await get('/')).body]).toEqual([1, 2]);
});

describe('a request that the hook does not see, as with a second @nestjs/core', () => {
  class Imports {
    run(): void {}
  }
  const foreignContext = {
    getClass: () => Imports,
    getHandler: () => Imports.prototype.run,
    getType: () => 'rpc',
  } as unknown as ExecutionContext;

  test('logs one warning in LockInterceptor, which an observed request does not', async () => {
    const Interceptor = LockInterceptor.on(() => 'k');
    const warnings: unknown[] = [];
    jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => void warnings.push(line));
    const { app, get } = await serve({
      imports: [LockModule.forRoot({ requestScope: false })],
      controllers: [controllerOf('subject', undefined, Interceptor)],
    });
    await get('/subject');
    expect(warnings).toEqual([]);
    const interceptor = new Interceptor(app.get(LockService));
    for (const value of [1, 2])
      await lastValueFrom(interceptor.intercept(foreignContext, { handle: () => of(value) }));
    expect(warnings).toEqual([
      expect.stringMatching(/cannot observe Imports.run.*second copy of @nestjs\/core/),
    ]);
  });

  test("refuses holdUntil: 'request' and names that cause", async () => {
    const { app } = await serve({ imports: [LockModule.forRoot()] });
    expect(String(await failure(app.get(LockService).using('k', HOLD, () => 1)))).toContain(
      'npm ls @nestjs/core',
    );
  });
});
