import { readFile } from 'node:fs/promises';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { mongodb } from '../../../../lib/backends/mongodb/index.js';
import { LockService } from '../../../../lib/index.js';
import { MongodbServer } from '../../../support/servers/mongodb-server.js';
import { book, seatSchema } from './fenced-write.js';

let server: MongodbServer;
let connection: Connection;
beforeAll(async () => {
  server = await MongodbServer.startReplicated();
  connection = mongoose.createConnection(server.url);
}, 120_000);
afterAll(async () => {
  await connection.close();
  await server.stop();
});

it('documents the fenced write that is tested', async () => {
  const code = await readFile('test/backends/mongodb/connection/fenced-write.ts', 'utf8');
  expect(await readFile('docs/backends/mongodb.md', 'utf8')).toContain(
    code.replace(/[./]+lib\/index.js/, 'nestjs-interlock'),
  );
});

it('rejects the write of a holder that lost its lock after reading', async () => {
  const stale = new LockService(mongodb(connection), { prefix: 'interlock', callTimeout: '5s' });
  const current = new LockService(mongodb(connection.getClient()), {
    prefix: 'interlock',
    callTimeout: '5s',
  });
  const seats = connection.model('Seat', seatSchema, 'seats');
  const pausing = seatSchema.clone().pre('updateOne', async () => {
    await current.forceRelease('seat:12');
    await book(current, seats, '12', 'current');
  });
  try {
    await seats.create({ name: '12' });
    await expect(
      book(stale, connection.model('PausedSeat', pausing, 'seats'), '12', 'stale'),
    ).rejects.toThrow();
    expect(JSON.parse(JSON.stringify(await seats.findOne()))).toMatchObject({ owner: 'current' });
    expect(await book(stale, seats, '12', 'late')).toBe(false);
  } finally {
    await Promise.all([stale.stop(), current.stop()]);
  }
});
