import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Connection } from '../../../lib/backends/zookeeper/client/connection.js';
import { JuteReader, JuteWriter } from '../../../lib/backends/zookeeper/client/jute.js';
import {
  OPEN_ACL,
  check,
  create,
  getChildren,
  getData,
  multi,
  setData,
  type Request,
} from '../../../lib/backends/zookeeper/client/requests.js';
import {
  ZookeeperRejection,
  ZookeeperConnectionLoss,
} from '../../../lib/backends/zookeeper/client/zookeeper-failure.js';
import { healthOf } from '../../../lib/backends/zookeeper/srvr-health.js';
import { systemClock } from '../../../lib/common/time/clock.js';
import { IS_SAMPLED } from '../../support/variants.js';

const RUNS = { seed: 2181, numRuns: IS_SAMPLED ? 100 : 1_000, endOnFailure: true };
const TRANSPORT = { clock: systemClock, tls: undefined, login: undefined };
const TICKET = { id: 0n, password: Buffer.alloc(16), timeoutMs: 30_000 };
const HANDSHAKE = new JuteWriter().int(0).int(30_000).long(7n).bytes(TICKET.password).bool(false).frame();
const EVENT = header(-1).int(2).int(3).text('/watched').frame();
const STAT = { czxid: 1n, createdAtMs: 3, writtenAtMs: 4, version: 5, ephemeralOwner: 8n };

interface Sample {
  readonly request: Request<unknown>;
  readonly frame: Buffer;
  readonly value: unknown;
}

const samples = fc.constantFrom<Sample>(
  { request: getChildren('/a'), frame: header().int(2).text('b').text('ü').frame(), value: ['b', 'ü'] },
  {
    request: getData('/a'),
    frame: withStat(header().text('b')),
    value: { data: Buffer.from('b'), stat: STAT },
  },
  {
    request: create('/a', 'ephemeral', OPEN_ACL),
    frame: withStat(header().text('/a')),
    value: { path: '/a', stat: STAT },
  },
  {
    request: multi([setData('/a', '')]),
    frame: withStat(header().int(5).bool(false).int(0)),
    value: undefined,
  },
);
const extremes = fc.oneof(fc.constantFrom(-1, 0, 2 ** 24, 2 ** 31 - 1, -(2 ** 31)), fc.integer());

function header(xid = 1): JuteWriter {
  return new JuteWriter().int(xid).long(9n).int(0);
}

function withStat(to: JuteWriter): Buffer {
  return to.long(1n).long(2n).long(3n).long(4n).int(5).int(6).int(7).long(8n).int(0).int(0).long(9n).frame();
}

function withInt(frame: Buffer, offset: number, value: number): Buffer {
  const copy = Buffer.from(frame);
  copy.writeInt32BE(value, offset % (frame.length - 3));
  return copy;
}

async function listen(serve: (socket: Socket) => void) {
  const server = createServer({ noDelay: true }, (socket) => serve(socket.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return { host: '127.0.0.1', port, [Symbol.dispose]: () => void server.close() };
}

/** Sends one request to a server that responds with these bytes and then closes the connection. */
async function exchange(
  request: Request<unknown>,
  response: Buffer,
  chunkBytes = 1_000,
  handshake = HANDSHAKE,
) {
  const write = async (socket: Socket, bytes: Buffer): Promise<void> => {
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      socket.write(bytes.subarray(at, at + chunkBytes));
      await nextTurn();
    }
  };
  using host = await listen((socket) =>
    socket.once('data', () => {
      socket.once('data', () => void write(socket, response).then(() => socket.end()));
      void write(socket, handshake);
    }),
  );
  const seen = {
    events: [] as string[],
    isAgreed: false,
    value: undefined as unknown,
    error: undefined as unknown,
  };
  const connection = await Connection.open(host, TRANSPORT, TICKET, 0n, 10_000, {
    onEvent: (path) => void seen.events.push(path),
    onCommitted: () => void (seen.isAgreed = true),
    onEnd: () => undefined,
  });
  seen.value = await connection.send(request).catch((error: unknown) => void (seen.error = error));
  connection.close(new Error('done'));
  return seen;
}

describe('the response decoder', () => {
  it('reads frames however they are split', () =>
    fc.assert(
      fc.property(samples, fc.integer({ min: 1, max: 80 }), async ({ request, frame, value }, size) => {
        const seen = await exchange(request, Buffer.concat([EVENT, frame]), size);
        expect(seen).toMatchObject({ value, error: undefined, events: ['/watched'] });
      }),
      RUNS,
    ));

  it('reports an unknown outcome for a truncated frame, and takes it as no proof of a live session', () =>
    fc.assert(
      fc.property(samples, fc.nat(), fc.boolean(), async ({ request, frame }, cut, fixesLength) => {
        const part = frame.subarray(0, 4 + (cut % (frame.length - 4)));
        const seen = await exchange(request, fixesLength ? withInt(part, 0, part.length - 4) : part);
        expect(seen).toMatchObject({ error: { name: 'ZookeeperSilence', wasSent: true }, isAgreed: false });
      }),
      RUNS,
    ));

  it('rejects an oversized frame by its length, without buffering it', () =>
    fc.assert(
      fc.property(samples, fc.integer({ min: 2 ** 26 + 1 }), async ({ request, frame }, length) => {
        const { error } = await exchange(request, withInt(frame, 0, length));
        expect(String(error)).toContain('does not use the ZooKeeper protocol');
      }),
      RUNS,
    ));

  it('settles the request whichever field is corrupt', () =>
    fc.assert(
      fc.property(samples, fc.nat(), extremes, async ({ request, frame }, offset, value) => {
        const { error } = await exchange(request, withInt(Buffer.concat([EVENT, frame]), offset, value));
        expect([undefined, ZookeeperConnectionLoss, ZookeeperRejection]).toContain(error?.constructor);
      }),
      RUNS,
    ));

  it.each([
    ['password length', 20, 1_000],
    ['session timeout', 8, 0],
    ['frame length', 0, 2 ** 30],
  ])('rejects a handshake with an invalid %s', async (_, offset, value) => {
    await expect(exchange(getData('/a'), EVENT, 7, withInt(HANDSHAKE, offset, value))).rejects.toThrow(
      'does not use the ZooKeeper protocol',
    );
  });

  it('does not take a transaction that failed without an error code for a success', async () => {
    const { error } = await exchange(
      multi([check('/a')]),
      header().int(-1).bool(false).int(0).int(0).frame(),
    );
    expect(error).toBeInstanceOf(ZookeeperConnectionLoss);
  });

  it('allocates no list that is longer than its frame', () => {
    const reader = new JuteReader(new JuteWriter().int(1_000).frame().subarray(4));
    expect(() => reader.list(() => 0)).toThrow('truncated');
  });

  it('stops reading an oversized health response', async () => {
    using host = await listen((socket) => socket.resume().end(Buffer.alloc(2 ** 20)));
    expect(await healthOf(host, TRANSPORT, 10_000, false)).toMatchObject({
      state: 'down',
      error: 'it does not use the ZooKeeper protocol',
    });
  });
});
