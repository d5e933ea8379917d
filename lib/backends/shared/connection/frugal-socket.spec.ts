import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { describe, expect, it } from '@jest/globals';
import { frugalSocket } from './frugal-socket.js';

describe('a socket that reads into one buffer', () => {
  it('tells of each reply whole, short or long, and leaves alone what it told before', async () => {
    const echo = createServer((peer) => peer.pipe(peer)).listen(0, '127.0.0.1');
    await once(echo, 'listening');
    const socket = frugalSocket().connect((echo.address() as AddressInfo).port, '127.0.0.1');
    const replies = [1, 19, 255, 256, 257, 5_000, 200_000, 2].map((size) => randomBytes(size));
    const told: Buffer[] = [];
    socket.on('data', (piece: Buffer) => told.push(piece));
    try {
      for (const reply of replies) {
        const end = socket.bytesRead + reply.length;
        socket.write(reply);
        while (socket.bytesRead < end) await once(socket, 'data');
      }
      expect(Buffer.concat(told).equals(Buffer.concat(replies))).toBe(true);
    } finally {
      socket.end();
      await once(echo.close(), 'close');
    }
  });
});
