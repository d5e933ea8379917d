/** Serves the console without a Nest application, for the CLI. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { terminalUser } from '../common/terminal-user.js';
import type { LockSettings } from '../core/input/settings.js';
import { LockService } from '../locks/lock.service.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { ConsoleRouter, type RouterOptions } from './http/console-router.js';
import { json } from './http/replies.js';

export interface StandaloneOptions extends Pick<RouterOptions, 'title'> {
  /** 0 for any free port. */
  readonly port: number;
  readonly write: boolean;
}

export interface StandaloneServer extends Pick<ConsoleRouter, 'isPrefixEmpty'> {
  readonly url: string;
  close(): Promise<void>;
}

const LOOPBACK = '127.0.0.1';
/** Other host names are rejected to prevent DNS rebinding. */
const ALLOWED_HOSTS = /^(localhost|127\.0\.0\.1)(:\d+)?$/i;
const WRONG_HOST = { done: false, says: 'This host name is not allowed; open the console at localhost.' };

/**
 * Listens on the loopback interface only.
 *
 * @throws LockUnavailableError if the lock server is unavailable; Node's error if the port is in use
 */
export async function serveStandalone(
  backend: LockBackend,
  settings: LockSettings,
  { port, write, title }: StandaloneOptions,
): Promise<StandaloneServer> {
  const locks = new LockService(backend, settings);
  const by = terminalUser();
  try {
    await locks.start();
    const router = new ConsoleRouter(locks, { title, isStandalone: true });
    const server = createServer((request, response) => {
      const { url = '/', headers } = request;
      if (!ALLOWED_HOSTS.test(headers.host ?? '')) return router.send(response, json(WRONG_HOST, 421));
      const [path = ''] = url.split('?', 1);
      void router
        .handle({ subpath: path.slice(1), request, response, canWrite: () => write, userName: () => by })
        .then((reply) => router.send(response, reply));
    });
    server.listen(port, LOOPBACK);
    await once(server, 'listening');
    return {
      url: `http://localhost:${(server.address() as AddressInfo).port}/`,
      isPrefixEmpty: () => router.isPrefixEmpty(),
      close: async () => {
        await router.close();
        server.close();
        server.closeAllConnections();
        await locks.stop();
      },
    };
  } catch (error) {
    await locks.stop();
    throw error;
  }
}
