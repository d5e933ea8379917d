/** Tests that the locks finish on a copy of a client that the application closes at shutdown. */
import { randomUUID } from 'node:crypto';
import { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, jest, test } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, type LockBackend, type LockModuleOptions } from 'nestjs-interlock';
import { until } from '../../support/until.js';

/** A user-supplied client or pool. */
export interface SuppliedClient {
  readonly backend: LockBackend;
  close(): Promise<unknown>;
}

type OpenClient = () => SuppliedClient | Promise<SuppliedClient>;

interface Plan {
  readonly timeouts?: Pick<LockModuleOptions, 'callTimeout' | 'shutdownTimeout'>;
  /** Runs in the hook, once the client has closed. */
  readonly afterClose?: (locks: LockService) => unknown;
}

/** Starts an application that closes its client in `onModuleDestroy`. */
export async function startWithClient(
  client: SuppliedClient,
  { timeouts = { callTimeout: '10s', shutdownTimeout: '30s' }, afterClose }: Plan = {},
) {
  class AppModule {
    async onModuleDestroy(): Promise<void> {
      await client.close();
      await afterClose?.(locks);
    }
  }
  const settings = { backend: client.backend, prefix: randomUUID(), ...timeouts };
  const root = { module: AppModule, imports: [LockModule.forRoot(settings)] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  const locks = app.get(LockService);
  return { locks, prefix: settings.prefix, close: () => app.close() };
}

/** Returns the growing list of the sockets that this process connects from now on. */
export function recordSockets(): readonly Socket[] {
  return jest.spyOn(Socket.prototype, 'connect').mock.contexts as Socket[];
}

/** Makes every new connection of this process fail. */
export function refuseConnections(): void {
  jest.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket) {
    process.nextTick(() => this.destroy(new Error('refused')));
    return Object.assign(this, { connecting: true });
  });
}

export async function untilClosed(sockets: readonly Socket[]): Promise<void> {
  await until(() => sockets.every(({ destroyed }) => destroyed), 'every connection to close');
}

/** Checks that a new lock, a once-per-key marker and a release reach the original server, and that nothing stays open. */
export async function finishesOnCopy(open: OpenClient): Promise<void> {
  const sockets = recordSockets();
  const listed: string[] = [];
  const afterClose = async (locks: LockService): Promise<void> => {
    await locks.once('invoice', { within: '1h' }, () => undefined);
    for await (const { key } of locks.list()) listed.push(key);
  };
  const { locks, prefix, close } = await startWithClient(await open(), { afterClose });
  await locks.acquire('seat');
  await close();
  await untilClosed(sockets);
  expect(listed).toContain('seat');

  const other = await open();
  const observer = new LockService(other.backend, { prefix, callTimeout: '10s' });
  const state = [await observer.inspect('seat'), await observer.inspectOnce('invoice')];
  await observer.stop();
  await other.close();
  expect(state).toMatchObject([null, { state: 'done' }]);
}

export function testClientCopy(open: OpenClient): void {
  test('the locks finish on a copy, which then closes', () => finishesOnCopy(open));

  test('no copy connects if nothing is left to send', async () => {
    let sockets: readonly Socket[] | undefined;
    const afterClose = async (): Promise<void> => {
      sockets = recordSockets();
      // Background work gets time to notice the close.
      await delay(150);
    };
    const { locks, close } = await startWithClient(await open(), { afterClose });
    await locks.using('seat', () => undefined);
    await close();
    expect(sockets).toHaveLength(0);
  });
}
