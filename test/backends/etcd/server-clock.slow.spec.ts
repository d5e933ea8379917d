import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { readHttpDate } from '../../../lib/backends/etcd/client/http-date.js';
import { ServerClock } from '../../../lib/backends/etcd/documents/server-clock.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';

const HOUR_MS = 3_600_000;

function setUp(skewMs: number, phaseMs = 0) {
  const clock = new ManualClock();
  const originMs = Date.UTC(2026, 0) + phaseMs;
  const server = { originMs, readings: 0, servesHttp: true };
  const warnings: Error[] = [];
  const read = async (address: string): Promise<number> => {
    if (address === 'down' || !server.servesHttp) throw new Error('socket hang up');
    server.readings++;
    return Math.floor((server.originMs + clock.now()) / 1_000) * 1_000;
  };
  const estimate = new ServerClock(
    { addresses: () => ['down', 'up'], read },
    { clock, warn: (warning) => void warnings.push(warning) },
    () => originMs + clock.now() + skewMs,
  );
  const errorMs = async (): Promise<number> =>
    Math.abs((await estimate.now()) - server.originMs - clock.now());
  return { clock, server, warnings, estimate, errorMs };
}

it.each([-5 * HOUR_MS, -700, 0, 700, 5 * HOUR_MS])(
  'corrects a skew of %i ms to 1 s at once and to 50 ms within 5 s',
  async (skewMs) => {
    for (const phaseMs of [0, 1, 333, 500, 999]) {
      const { clock, errorMs, warnings } = setUp(skewMs, phaseMs);
      expect(await errorMs()).toBeLessThanOrEqual(Math.min(1_000, Math.abs(skewMs)));
      await clock.advance(5_000);
      expect(await errorMs()).toBeLessThanOrEqual(Math.min(50, Math.abs(skewMs)));
      expect([clock.pendingTimers, warnings]).toEqual([0, []]);
    }
  },
);

it('shares one reading among callers, and leaves no timer when closed', async () => {
  const { clock, server, estimate } = setUp(0);
  await Promise.all([estimate.now(), estimate.now()]);
  await estimate.now();
  estimate.close();
  expect([server.readings, clock.pendingTimers]).toEqual([1, 0]);
});

it('follows a server whose clock was set', async () => {
  const { clock, server, errorMs } = setUp(0);
  await errorMs();
  await clock.advance(20_000);
  server.originMs -= HOUR_MS;
  expect(await errorMs()).toBeLessThanOrEqual(1_000);
});

it('warns once and uses the local clock until the first reading, which then outlasts failures', async () => {
  const { clock, server, errorMs, warnings } = setUp(HOUR_MS);
  const isLocal: boolean[] = [];
  for (const servesHttp of [false, false, true, false]) {
    server.servesHttp = servesHttp;
    isLocal.push((await errorMs()) === HOUR_MS);
    await clock.advance(20_000);
  }
  expect(isLocal).toEqual([true, true, false, false]);
  expect(warnings).toMatchObject([{ code: 'ETCD_CLOCK_UNAVAILABLE' }]);
});

it.each<[string, (socket: Socket, clock: ManualClock) => unknown]>([
  ['socket hang up', (socket) => socket.end()],
  ['no Date header', (socket) => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n')],
  ['no response within', (_, clock) => clock.advance(2_000)],
])('fails a reading with "%s" and closes its connection', async (message, respond) => {
  const clock = new ManualClock();
  const server = createServer((socket) => socket.on('data', () => void respond(socket, clock)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const reading = readHttpDate(`127.0.0.1:${port}`, undefined, clock, new AbortController().signal);
  await expect(reading).rejects.toThrow(message);
  await once(server.close(), 'close');
});
