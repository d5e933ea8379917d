import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { userInfo } from 'node:os';
import type { LockSettings } from '../core/settings.js';
import { LockService } from '../locks/lock.service.js';
import type { LockBackend } from '../spi/lock-backend.js';
import { ConsoleDesk, type DeskOptions } from './console-desk.js';
import { json } from './replies.js';

export interface StandAloneOptions extends Pick<DeskOptions, 'title'> {
  /** 0 for any that is free. */
  readonly port: number;
  readonly write: boolean;
}

/** A console that is no part of an application. */
export interface StandAlone {
  readonly url: string;
  close(): Promise<void>;
}

const LOCAL = '127.0.0.1';
/** Any other name that leads here is one that somebody else has made. */
const OWN_NAMES = /^(localhost|127\.0\.0\.1)(:\d+)?$/i;

/**
 * Serves a console to this machine alone.
 *
 * @throws LockUnavailableError when the lock server cannot be used; what Node says when the port is taken
 */
export async function standAlone(
  backend: LockBackend,
  settings: LockSettings,
  { port, write, title }: StandAloneOptions,
): Promise<StandAlone> {
  const locks = new LockService(backend, settings);
  const by = `${userNow()} at a terminal`;
  try {
    await locks.start();
    const desk = new ConsoleDesk(locks, { title });
    const server = createServer((request, response) => {
      const { url = '/', headers } = request;
      if (!OWN_NAMES.test(headers.host ?? ''))
        return desk.send(
          response,
          json(
            {
              done: false,
              says: 'This host name is not allowed; open the console at localhost.',
            },
            421,
          ),
        );
      const [path = ''] = url.split('?', 1);
      void desk
        .answer({ part: path.slice(1), request, response, writes: () => write, by: () => by })
        .then((reply) => desk.send(response, reply));
    });
    server.listen(port, LOCAL);
    await once(server, 'listening');
    return {
      url: `http://localhost:${(server.address() as AddressInfo).port}/`,
      close: async () => {
        await desk.close();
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

function userNow(): string {
  try {
    return userInfo().username;
  } catch {
    return 'somebody';
  }
}
