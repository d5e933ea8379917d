import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { Duplex } from 'node:stream';
import { describe, expect, it } from '@jest/globals';
import { LockModule } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import { consoleApp, PLATFORMS, type Platform } from '../support/apps/console-app.js';
import { closeLater } from '../support/apps/http-app.js';
import { until } from '../support/until.js';

async function start(platform: Platform, write: () => Promise<boolean> = async () => false) {
  const clock = new ManualClock();
  const console = await consoleApp(
    platform,
    { open: true, write },
    { imports: [LockModule.forRoot({ clock })] },
  );
  const server = console.app.getHttpServer() as Server;
  const responses: ServerResponse[] = [];
  /** Without this listener, each would be an uncaught exception. */
  const errors: Error[] = [];
  server.prependListener('request', (_: IncomingMessage, response: ServerResponse) => {
    responses.push(response.on('error', (error) => errors.push(error)));
  });
  /** A connection whose send buffer is full: no write ever completes. */
  const stall = (route: string): Duplex => {
    const socket = new Duplex({ read() {}, write() {}, highWaterMark: 1_000 });
    closeLater({ close: async () => void socket.destroy() });
    server.emit('connection', socket);
    socket.push(`GET /interlock/${route} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    return socket;
  };
  const answered = (count: number): Promise<void> =>
    until(() => responses.filter(({ headersSent }) => headersSent).length === count, 'the responses');
  return { ...console, clock, responses, errors, stall, answered };
}

describe.each(PLATFORMS)('a console viewer on %s that stops reading', (platform) => {
  it('has a bounded buffer, and is disconnected without an error when its stream expires', async () => {
    const { clock, errors, stall, answered } = await start(platform);
    const socket = stall('events');
    await answered(1);
    await clock.advance(290_000);
    expect(socket.writableLength).toBeLessThan(2_000);
    await clock.advance(60_000);
    expect(errors).toEqual([]);
    expect(socket.destroyed).toBe(true);
  });

  it('is disconnected from an ordinary response', async () => {
    const { clock, stall, answered } = await start(platform);
    const socket = stall('state');
    await answered(1);
    await clock.advance(60_000);
    expect(socket.destroyed).toBe(true);
  });
});

describe('many console viewers', () => {
  it('get at most 200 streams, even if they wait for authorization together', async () => {
    const waiting: (() => void)[] = [];
    const { responses, stall, answered } = await start(
      'Express',
      () =>
        new Promise((resolve) => {
          waiting.push(() => resolve(false));
        }),
    );
    for (let viewer = 0; viewer < 205; viewer++) stall('events');
    await until(() => waiting.length === 205, 'all wait');
    for (const resume of waiting) resume();
    await answered(205);
    expect(responses.filter(({ statusCode }) => statusCode === 200)).toHaveLength(200);
  });

  it('get at most 300 unfinished responses, and more once those have expired', async () => {
    const { ask, clock, stall, answered } = await start('Express');
    for (let viewer = 0; viewer < 300; viewer++) stall('state');
    await answered(300);
    expect((await ask('/state')).status).toBe(503);
    await clock.advance(60_000);
    expect((await ask('')).status).toBe(302);
  });

  it('cause at most 20 lock searches per second', async () => {
    const { ask, clock } = await start('Express');
    const search = async (nth: number): Promise<number> => (await ask(`/locks?pattern=${nth}`)).status;
    for (let nth = 0; nth < 20; nth++) expect(await search(nth)).toBe(200);
    expect([await search(20), await search(19)]).toEqual([429, 200]);
    await clock.advance(1_000);
    expect(await search(20)).toBe(200);
  });
});
