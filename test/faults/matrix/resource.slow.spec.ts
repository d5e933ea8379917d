import { expect, test } from '@jest/globals';
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import { Resource } from './resource.js';

const AUDIT = { key: 'any', do: 'audit' } as const;

test.each<[string, (socket: Socket) => void]>([
  ['reset', (socket) => socket.resetAndDestroy()],
  ['closed', (socket) => socket.end().resume()],
])('the guarded resource survives a connection that is %s during a request', async (_how, end) => {
  await using resource = await Resource.start();
  const socket = createConnection(resource.port, '127.0.0.1');
  await once(socket, 'connect');
  await new Promise((resolve) => {
    socket.write('{"id":', resolve);
  });
  end(socket);
  await once(socket, 'close');
  for (let id = 0; id < 10; id++) expect(await resource.client.ask(AUDIT)).toMatchObject({ accepted: true });
});

test('requests reject once the resource has exited', async () => {
  await using resource = await Resource.start();
  resource.child.kill('SIGKILL');
  await expect(resource.client.ask(AUDIT)).rejects.toThrow('is gone');
  await expect(resource.client.ask(AUDIT)).rejects.toThrow('is gone');
});
