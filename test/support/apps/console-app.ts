import {
  Injectable,
  type CanActivate,
  type ExecutionContext,
  type INestApplication,
  type ModuleMetadata,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockConsoleModule, type ConsoleExtras, type ConsoleOptions } from 'nestjs-interlock/console';
import { closeLater } from './http-app.js';
import { adapterOf, type Platform } from './platforms.js';

export { PLATFORMS, type Platform } from './platforms.js';

/** Admits any request that names a user, and stores that user on it. */
@Injectable()
export class StaffGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<{
      readonly headers: Readonly<Record<string, string | undefined>>;
      user?: unknown;
    }>();
    const name = request.headers['x-staff'];
    if (name !== undefined) request.user = { name, isAdmin: name === 'admin' };
    return name !== undefined;
  }
}

/** Whether the admitted user is the admin. */
export function isAdmin(request: { readonly user: { readonly isAdmin: boolean } }): boolean {
  return request.user.isAdmin;
}

/** The headers that the console page sends with an action. */
export const OWN_PAGE = { 'x-interlock-console': '1', 'sec-fetch-site': 'same-origin' };

export interface ConsoleApp {
  readonly app: INestApplication;
  /** Without a trailing slash. */
  readonly url: string;
  ask(path: string, init?: RequestInit & { readonly staff?: string | undefined }): Promise<Response>;
  act(staff: string | undefined, action: object, headers?: Record<string, string>): Promise<Response>;
}

/** An application with a console, which is closed after the test. */
export async function consoleApp(
  platform: Platform,
  options: ConsoleOptions & ConsoleExtras,
  { imports = [], ...rest }: ModuleMetadata,
  prepare: (app: INestApplication) => unknown = () => undefined,
  path = '/interlock',
): Promise<ConsoleApp> {
  const module = await Test.createTestingModule({
    imports: [...imports, LockConsoleModule.forRoot(options)],
    ...rest,
  }).compile();
  const quiet = { logger: false } as const;
  const app = closeLater<INestApplication>(module.createNestApplication(await adapterOf(platform), quiet));
  await prepare(app);
  await app.listen(0, '127.0.0.1');
  const url = (await app.getUrl()) + path;
  const ask: ConsoleApp['ask'] = (part, { staff, headers, ...init } = {}) =>
    fetch(url + part, {
      redirect: 'manual',
      ...init,
      headers: { ...(staff !== undefined && { 'x-staff': staff }), ...(headers as Record<string, string>) },
    });
  return {
    app,
    url,
    ask,
    act: (staff, action, headers = OWN_PAGE) =>
      ask('/act', {
        staff,
        method: 'POST',
        body: JSON.stringify(action),
        headers: { 'content-type': 'application/json', ...headers },
      }),
  };
}
