/** Guarded code sees the application's `AsyncLocalStorage` stores as it does in plain Nest. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, test } from '@jest/globals';
import { Controller, Get, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  currentLease,
  LeaderOnly,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  LockTimeoutError,
  OncePerKey,
  OncePerKeyInterceptor,
} from 'nestjs-interlock';
import { defer, lastValueFrom, map, Observable, of } from 'rxjs';
import { closeLater } from '../../support/apps/http-app.js';
import { Gate } from '../../support/gate.js';
import { until } from '../../support/until.js';

const tenants = new AsyncLocalStorage<string>();
const tenant = (): string => tenants.getStore() ?? 'none';
const entersTenant: NestInterceptor = {
  intercept: (context, next) =>
    tenants.run(context.switchToHttp().getRequest<{ params: { tenant: string } }>().params.tenant, () =>
      next.handle(),
    ),
};

const ONCE = { within: '1h' };
const PLAIN: MethodDecorator = () => undefined;
const DECORATORS = {
  '@Locked': Locked('k'),
  '@OncePerKey': OncePerKey('k', ONCE),
  '@LeaderOnly': LeaderOnly(),
};
const GUARDS = {
  ...DECORATORS,
  LockInterceptor: UseInterceptors(LockInterceptor.on('k')),
  OncePerKeyInterceptor: UseInterceptors(OncePerKeyInterceptor.on('k', ONCE)),
};

async function start(Guard: MethodDecorator, work: (tenant: string) => Promise<unknown>) {
  @Controller()
  class Api {
    @Get('promise/:tenant')
    @Guard
    async promise(): Promise<unknown> {
      return work(tenant());
    }

    @Get('declared/:tenant')
    @Guard
    declared(): Observable<unknown> {
      const ofMethod = tenant();
      return defer(() => work(`${ofMethod}, then ${tenant()}`));
    }

    @Get('undeclared/:tenant')
    @Guard
    undeclared(): unknown {
      const ofMethod = tenant();
      return defer(() => work(ofMethod));
    }
  }
  const root = { imports: [LockModule.forRoot()], controllers: [Api] };
  const app = closeLater(
    (await Test.createTestingModule(root).compile()).createNestApplication({ logger: false }),
  );
  await app.useGlobalInterceptors(entersTenant).listen(0, '127.0.0.1');
  const get = async (path: string) => (await fetch(`${await app.getUrl()}/${path}`)).text();
  return { get, api: app.get(Api), locks: app.get(LockService) };
}

const echo = (seen: string) => Promise.resolve(seen);

describe.each(['promise', 'declared', 'undeclared'])('the route /%s', (route) => {
  /** The first request fails, so that once-per-key work runs again. */
  async function tenantsOfTwoRequests(guard: MethodDecorator): Promise<string[]> {
    const seen: string[] = [];
    const gate = new Gate();
    const { get, locks } = await start(guard, async (one) => {
      if (seen.push(one) === 1) await gate.opened.then(() => Promise.reject(new Error('failed')));
    });
    const first = get(`${route}/first`);
    await until(() => seen.length === 1, 'the first request runs');
    const second = get(`${route}/second`);
    await until(() => seen.length + locks.gauges.waiting === 2, 'the second request runs or waits');
    gate.open();
    await Promise.all([first, second]);
    return seen;
  }

  test.each(Object.entries(GUARDS))(
    'keeps its tenant with %s, also behind another request',
    async (_, guard) => {
      const plain = await tenantsOfTwoRequests(PLAIN);
      expect(plain).toEqual([expect.stringMatching(/^first/), expect.stringMatching(/^second/)]);
      expect(await tenantsOfTwoRequests(guard)).toEqual(plain);
    },
  );
});

test.each([
  ['@Locked', Locked(tenant, { wait: 0, onBusy: () => `${tenant()} is busy` }) as MethodDecorator],
  [
    'LockInterceptor',
    UseInterceptors(LockInterceptor.on(tenant, { wait: 0, onBusy: () => `${tenant()} is busy` })),
  ],
])('the key function and the fallback of %s see the tenant', async (_, guard) => {
  const { get, locks } = await start(guard, echo);
  expect(await locks.using('acme', () => get('declared/acme'))).toBe('acme is busy');
});

describe('an Observable that is subscribed elsewhere', () => {
  test.each(Object.entries({ 'no decorator': PLAIN, ...DECORATORS }))(
    'has the stores of its caller and then of its subscriber, with %s',
    async (_, guard) => {
      const { api } = await start(guard, echo);
      const result = tenants.run('caller', () => api.declared());
      expect(await tenants.run('subscriber', () => lastValueFrom(result))).toBe('caller, then subscriber');
    },
  );

  test.each(Object.entries(DECORATORS))(
    'has only the stores of its subscriber if the call is wrapped in defer(), with %s',
    async (_, guard) => {
      const { api } = await start(guard, echo);
      const result = tenants.run('caller', () => defer(() => api.declared()));
      expect(await lastValueFrom(result)).toBe('none, then none');
    },
  );

  test.each(Object.entries(DECORATORS))(
    'keeps a store that it enters inside defer(), with %s',
    async (_, guard) => {
      const { api } = await start(guard, () => (tenants.enterWith('entered'), echo('')));
      expect(await lastValueFrom(api.declared().pipe(map(tenant)))).toBe('entered');
    },
  );

  test('does not share the lock of its caller', async () => {
    const { api, locks } = await start(Locked('k', { wait: 0 }), echo);
    const [created, gate] = [new Gate(), new Gate()];
    let result: Observable<unknown> = of();
    const held = locks.using('k', () => ((result = api.declared()), created.open(), gate.opened));
    await created.opened;
    await expect(lastValueFrom(result)).rejects.toThrow(LockTimeoutError);
    gate.open();
    await held;
  });

  test('shares the lock of its subscriber', async () => {
    const { api, locks } = await start(Locked('k', { wait: 0 }), () =>
      Promise.resolve(currentLease()?.fence),
    );
    const result = api.declared();
    await locks.using('k', async ({ fence }) => expect(await lastValueFrom(result)).toBe(fence));
  });
});
