import type { IncomingMessage, ServerResponse } from 'node:http';
import { describe, expect, it, jest } from '@jest/globals';
import {
  Injectable,
  Logger,
  Module,
  RequestMethod,
  SetMetadata,
  type CanActivate,
  type ExecutionContext,
  type MiddlewareConsumer,
  type NestInterceptor,
} from '@nestjs/common';
import { APP_GUARD, Reflector } from '@nestjs/core';
import { LockModule } from 'nestjs-interlock';
import { LockConsoleModule } from 'nestjs-interlock/console';
import { delay, map, tap } from 'rxjs';
import { consoleApp, isAdmin, PLATFORMS, StaffGuard } from '../support/apps/console-app.js';
import { until } from '../support/until.js';

interface Reply {
  header(name: string, value: string): unknown;
}

declare const NEST_MAJOR: number;

const WILDCARDS = NEST_MAJOR === 10 ? ['/interlock/:path*'] : ['/interlock/*path', 'interlock{/*path}'];
const locks = { imports: [LockModule.forRoot()] };
const Public = () => SetMetadata('public', true);
const headersOf = (context: ExecutionContext) => context.switchToHttp().getRequest<IncomingMessage>().headers;

@Injectable()
class BearerGuard implements CanActivate {
  constructor(private readonly reflector: Reflector) {}

  canActivate(context: ExecutionContext): boolean {
    const isPublic = this.reflector.getAllAndOverride<boolean>('public', [
      context.getHandler(),
      context.getClass(),
    ]);
    return isPublic || headersOf(context).authorization === 'Bearer valid';
  }
}

const roleGuard: CanActivate = {
  canActivate(context) {
    const role: unknown = Reflect.getMetadata('role', context.getHandler());
    return role === undefined || role === headersOf(context)['x-staff'];
  },
};

@Module({})
class MiddlewareModule {
  configure(consumer: MiddlewareConsumer): void {
    consumer
      .apply((_: IncomingMessage, response: ServerResponse, next: () => void) => {
        response.appendHeader('x-middleware', 'ran');
        next();
      })
      .forRoutes('*');
  }
}

it.each([
  [{ decorators: Public() }, 'decorators is invalid'],
  [{ decorators: ['public'] }, 'decorators is invalid'],
  [{ decorators: [Public] }, 'Public(), not Public'],
  [{ csrfToken: 'secret' }, 'csrfToken is invalid'],
  [{ csrfHeader: 'a b' }, 'csrfHeader is "a b"'],
])('rejects the console options %p', (options, message) => {
  expect(() => LockConsoleModule.forRoot({ open: true, ...(options as object) })).toThrow(message);
});

describe.each(PLATFORMS)('the console in an application on %s', (platform) => {
  it('passes a global guard with a decorator, and still requires its own guards', async () => {
    const { ask } = await consoleApp(
      platform,
      { guards: [StaffGuard], decorators: [Public()] },
      { ...locks, providers: [{ provide: APP_GUARD, useClass: BearerGuard }] },
    );
    expect((await ask('/state', { staff: 'reader' })).status).toBe(200);
    expect((await ask('/state')).status).toBe(403);
  });

  it('lets decorators tighten its own guards, but never disable them', async () => {
    const decorators = [Public(), SetMetadata('role', 'admin')];
    const { ask } = await consoleApp(platform, { guards: [BearerGuard, roleGuard], decorators }, locks);
    const headers = { authorization: 'Bearer valid' };
    expect((await ask('/state', { staff: 'admin' })).status).toBe(403);
    expect((await ask('/state', { staff: 'reader', headers })).status).toBe(403);
    expect((await ask('/state', { staff: 'admin', headers })).status).toBe(200);
  });

  it('sends the headers of an interceptor, and ignores those that come too late', async () => {
    const outcomes: unknown[] = [];
    const interceptor: NestInterceptor = {
      intercept(context, next) {
        const set = (name: string) => context.switchToHttp().getResponse<Reply>().header(name, '1');
        set('x-before');
        return next.handle().pipe(
          tap(() => set('x-after')),
          delay(20),
          tap(() => set('x-late')),
          map((data: unknown) => ({ data })),
          tap({ complete: () => outcomes.push('ok'), error: (error) => outcomes.push(error) }),
        );
      },
    };
    const { app, ask } = await consoleApp(platform, { open: true }, locks, (it) =>
      it.useGlobalInterceptors(interceptor),
    );
    const [state, events] = [await ask('/state'), await ask('/events')];
    await until(() => outcomes.length === 2, 'the interceptor has finished');
    expect(outcomes).toEqual(['ok', 'ok']);
    for (const { headers } of [state, events])
      expect([headers.get('x-before'), headers.get('x-after')]).toEqual(['1', '1']);
    expect(await state.json()).toMatchObject({ title: 'interlock' });
    const [text] = await Promise.all([events.text(), app.close()]);
    expect(text).toContain('data: {');
  });

  it.each(['interlock', 'interlock/(.*)', ...WILDCARDS])(
    'leaves the global prefix entirely with the exclusion %s, and stays behind middleware',
    async (exclusion) => {
      const imports = [...locks.imports, MiddlewareModule];
      const { ask } = await consoleApp(platform, { open: true }, { imports }, (app) =>
        app.setGlobalPrefix('api', { exclude: [exclusion] }),
      );
      expect((await ask('')).status).toBe(302);
      const { status, headers } = await ask('/state');
      expect([status, headers.get('x-middleware')]).toEqual([200, 'ran']);
    },
  );

  it('stays under the global prefix if only GET or another route is excluded', async () => {
    const warn = jest.spyOn(Logger.prototype, 'warn');
    const exclude = [':slug', 'interlocking', { path: 'interlock', method: RequestMethod.GET }];
    const { ask } = await consoleApp(
      platform,
      { open: true },
      locks,
      (app) => app.setGlobalPrefix('api', { exclude }),
      '',
    );
    expect((await ask('/api/interlock/state')).status).toBe(200);
    expect((await ask('/interlock/state')).status).toBe(404);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining("exclude: ['interlock']"));
    warn.mockRestore();
  });

  it('gives the CSRF token only to its own page, and only to operators', async () => {
    const options = { guards: [StaffGuard], write: isAdmin, csrfToken: () => 'token', csrfHeader: 'x-xsrf' };
    const { ask } = await consoleApp(platform, options, locks);
    expect(await (await ask('/csrf', { staff: 'admin' })).json()).toEqual({ 'x-xsrf': 'token' });
    for (const init of [
      {},
      { staff: 'reader' },
      { staff: 'admin', headers: { 'sec-fetch-site': 'same-site' } },
    ])
      expect((await ask('/csrf', init)).status).toBe(403);
  });
});
