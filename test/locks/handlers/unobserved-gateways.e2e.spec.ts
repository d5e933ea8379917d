/** The limit that `docs/operations/production.md` gives for `@nestjs/websockets` 12.8, and its remedies. */
// Under Jest, Nest 11.2.16 serves no gateway if another of its packages is the first to load the core.
import '@nestjs/core';
import { once } from 'node:events';
import { describe, expect, test } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Locked, LockModule, LockService } from 'nestjs-interlock';
import { WebSocket } from 'ws';
import { GATEWAYS_NEED_INTERCEPTOR, passThroughInterceptor } from '../../support/apps/gateways.js';
import { closeLater, serve } from '../../support/apps/http-app.js';

@WebSocketGateway()
class SeatGateway {
  constructor(private readonly locks: LockService) {}

  @SubscribeMessage('plain') plain(): Promise<string> {
    return this.reserve().catch((error: Error) => error.message);
  }

  @SubscribeMessage('scoped') scoped(): Promise<string> {
    return this.locks.scope(() => this.reserve());
  }

  @Locked('seat', { holdUntil: 'request' }) async reserve(): Promise<string> {
    return 'reserved';
  }
}

@passThroughInterceptor
@WebSocketGateway()
class InterceptedGateway extends SeatGateway {}

async function replyOf(gateway: Type, event: string): Promise<unknown> {
  const { url } = await serve({ imports: [LockModule.forRoot()], providers: [gateway] }, (app) =>
    app.useWebSocketAdapter(new WsAdapter(app)),
  );
  const socket = new WebSocket(url.replace('http', 'ws'));
  closeLater({ close: async () => socket.terminate() });
  await once(socket, 'open');
  socket.send(JSON.stringify({ event }));
  return JSON.parse(String((await once(socket, 'message'))[0]));
}

describe("holdUntil: 'request' in a gateway", () => {
  test('needs an interceptor from @nestjs/websockets 12.8 on, and its error says so', async () => {
    expect(await replyOf(SeatGateway, 'plain')).toEqual(
      GATEWAYS_NEED_INTERCEPTOR
        ? expect.stringContaining('a gateway handler needs an interceptor')
        : 'reserved',
    );
  });

  test('works behind an interceptor', async () => {
    expect(await replyOf(InterceptedGateway, 'plain')).toBe('reserved');
  });

  test('works inside locks.scope()', async () => {
    expect(await replyOf(SeatGateway, 'scoped')).toBe('reserved');
  });
});
