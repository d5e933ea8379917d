import { createServer, request as send } from 'node:http';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import helmet from 'helmet';
import { LockModule, LockService, type LockEvent } from 'nestjs-interlock';
import { LockConsoleModule, type ConsoleState } from 'nestjs-interlock/console';
import { consoleApp, isAdmin, OWN_PAGE, PLATFORMS, StaffGuard } from '../support/apps/console-app.js';

const ROUTES = [
  '',
  '/',
  '/app.js',
  '/app.css',
  '/state',
  '/events',
  '/locks',
  '/runs?job=a',
  '/run?id=a',
  '/dead-letters?queue=a',
  '/messages?queue=a&state=waiting',
  '/jobs',
  '/job?name=a',
  '/payload?job=a',
  '/handlers',
  '/ticks?every=1h',
  '/queues',
  '/queue?name=a',
  '/instances',
  '/csrf',
  '/nothing',
];
const guarded = { guards: [StaffGuard], write: isAdmin };
const locks = { imports: [LockModule.forRoot()] };

const ends: (() => void)[] = [];
afterEach(() => {
  for (const end of ends.splice(0)) end();
});

describe('a console without guards', () => {
  it('requires open: true', () => {
    expect(() => LockConsoleModule.forRoot({})).toThrow(/has no guards/);
    expect(() => LockConsoleModule.forRoot({ guards: [] })).toThrow(/has no guards/);
    expect(() => LockConsoleModule.forRoot({ open: false as never })).toThrow('open is false');
    expect(() => LockConsoleModule.forRoot({ open: true })).not.toThrow();
    expect(() => LockConsoleModule.forRoot({ open: true, guards: [StaffGuard] })).toThrow(/remove one/);
  });

  it('rejects unknown options', () => {
    expect(() => LockConsoleModule.forRoot({ open: true, wirte: true } as never)).toThrow(/wirte/);
    expect(() => LockConsoleModule.forRoot({ open: true, path: ':any' })).toThrow(/path is/);
    expect(() => LockConsoleModule.forRoot({ open: true, write: 'yes' as never })).toThrow(/write is "yes"/);
  });
});

describe.each(PLATFORMS)('a console on %s', (platform) => {
  it('rejects unauthorized users on all routes, including unknown ones', async () => {
    const { ask, act } = await consoleApp(platform, guarded, locks);
    for (const route of ROUTES) expect([route, (await ask(route)).status]).toEqual([route, 403]);
    const { status } = await ask('/act', { method: 'POST', headers: OWN_PAGE });
    expect(status).toBe(403);
    expect((await act('admin', { type: 'release-lock', key: 'a' })).status).toBe(200);
  });

  it('lets a read-only user view everything but change nothing', async () => {
    const { app, ask, act } = await consoleApp(platform, guarded, locks);
    const lease = await app.get(LockService).acquire('seat:1');
    const state = (await (await ask('/state', { staff: 'reader' })).json()) as ConsoleState;
    expect(state).toMatchObject({ write: false, title: 'interlock', locks: { count: 1 }, problems: [] });
    const refused = await act('reader', { type: 'release-lock', key: 'seat:1' });
    expect(refused.status).toBe(403);
    expect(await refused.json()).toEqual({ done: false, says: 'You have read-only access to this console.' });
    expect(lease.held).toBe(true);
    expect((await (await ask('/state', { staff: 'admin' })).json()) as ConsoleState).toMatchObject({
      write: true,
    });
    await lease.release();
  });

  it('attributes a forced release to the user that the guard set', async () => {
    const { app, act } = await consoleApp(platform, guarded, locks);
    const service = app.get(LockService);
    const events: LockEvent[] = [];
    service.events$.subscribe((event) => events.push(event));
    const lease = await service.acquire('seat:1');
    const answer = await act('admin', { type: 'release-lock', key: 'seat:1' });
    expect(await answer.json()).toEqual({ done: true, says: '"seat:1" was force-released.' });
    expect(events).toContainEqual({
      type: 'steered',
      by: 'admin',
      action: 'release-lock',
      subject: 'seat:1',
      done: true,
      says: '"seat:1" was force-released.',
    });
    await expect(service.inspect('seat:1')).resolves.toBeNull();
    await lease.release();
  });

  it('rejects cross-site requests', async () => {
    const { ask, act } = await consoleApp(platform, guarded, locks);
    const action = { type: 'release-lock', key: 'a' };
    const own = { 'x-interlock-console': '1' };
    const refused: readonly Record<string, string>[] = [
      { 'sec-fetch-site': 'same-origin' },
      own,
      { ...own, 'sec-fetch-site': 'cross-site' },
      { ...own, 'sec-fetch-site': 'same-site' },
      { ...own, origin: 'http://elsewhere.test' },
      { ...own, origin: 'null' },
    ];
    for (const headers of refused) {
      const { status } = await act('admin', action, headers);
      expect([headers, status]).toEqual([headers, 403]);
    }
    const foreign = { staff: 'admin', headers: { 'sec-fetch-site': 'cross-site' } };
    expect((await ask('/state', foreign)).status).toBe(403);
    expect((await ask('/act', { staff: 'admin' })).status).toBe(405);
  });

  it('rejects malformed actions with a descriptive error', async () => {
    const { act } = await consoleApp(platform, guarded, locks);
    for (const action of [
      {},
      { type: 'constructor' },
      { type: 'release-lock' },
      { type: 'pause-job', job: 1 },
    ])
      expect((await act('admin', action)).status).toBe(400);
  });

  it('uses relative URLs under a global prefix and behind a proxy that strips it', async () => {
    const prepare = (app: INestApplication): unknown => app.setGlobalPrefix('api');
    const { url } = await consoleApp(platform, { open: true, path: 'ops/locks' }, locks, prepare, '');
    const proxy = createServer((request, response) => {
      const target = new URL(`/api${request.url?.replace('/shop', '')}`, url);
      const onward = send(target, { headers: request.headers }, (answer) => {
        response.writeHead(answer.statusCode ?? 500, answer.headers);
        answer.pipe(response);
      });
      request.pipe(onward);
    }).listen(0, '127.0.0.1');
    ends.push(() => {
      proxy.close();
      proxy.closeAllConnections();
    });
    await once(proxy, 'listening');
    const front = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const moved = await fetch(`${front}/shop/ops/locks?a=1`, { redirect: 'manual' });
    expect([moved.status, moved.headers.get('location')]).toEqual([302, './locks/?a=1']);
    const state = await fetch(new URL('state', `${front}/shop/ops/locks/`));
    expect(await state.json()).toMatchObject({ servers: [{ node: 'memory', isUp: true }] });
  });

  it('keeps its strict content security policy with helmet', async () => {
    const { ask } = await consoleApp(platform, { open: true }, locks, (app) => app.use(helmet()));
    for (const route of ['/', '/app.js', '/state']) {
      const { headers } = await ask(route);
      expect(headers.get('content-security-policy')).toMatch(
        /^default-src 'none'; script-src 'self'; style-src 'self';/,
      );
      expect(headers.get('content-security-policy')).not.toMatch(/unsafe|upgrade-insecure/);
      expect(headers.get('x-content-type-options')).toBe('nosniff');
      expect(headers.get('strict-transport-security')).toMatch(/max-age/);
    }
  });

  it('ends its streams when the application closes', async () => {
    const { app, ask } = await consoleApp(platform, { open: true }, locks);
    const stream = await ask('/events');
    expect(stream.headers.get('content-type')).toMatch(/^text\/event-stream/);
    const reading = stream.text();
    await app.close();
    const [first] = (await reading).split('\n').filter((line) => line.startsWith('data: '));
    expect(JSON.parse(first?.slice(6) ?? '')).toMatchObject({ write: false, problems: [] });
  });
});
