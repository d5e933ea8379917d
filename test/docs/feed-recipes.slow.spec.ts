/** Runs the two feeds of the manual as printed. The clock is manual, so a shutdown that waits for a timer never ends. */
import { once, type EventEmitter } from 'node:events';
import { get } from 'node:http';
import { describe, expect, test } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { WsAdapter } from '@nestjs/platform-ws';
import { LockModule, LockService, memory, MemoryServer } from 'nestjs-interlock';
import { ManualClock } from 'nestjs-interlock/testing';
import type { Subject } from 'rxjs';
import { WebSocket } from 'ws';
import { serve } from '../support/apps/http-app.js';
import { recordLog } from '../support/apps/log-recorder.js';
import { IS_NEWEST_NEST } from '../support/apps/platforms.js';
import { until } from '../support/gate.js';
import { importCode } from './import-snippet.js';
import { blocksOf, textOf } from './pages.js';

const log = recordLog();
const [, section = ''] = textOf('docs/rare-cases/locks.md').split('\n### Feeds\n');
const [routeCode = '', gatewayCode = ''] = blocksOf(section, 'ts');

function lockModule() {
  const clock = new ManualClock();
  return {
    clock,
    imports: [LockModule.forRoot({ backend: memory({ server: new MemoryServer({ clock }) }), clock })],
  };
}

if (IS_NEWEST_NEST)
  describe('the feed of a route', () => {
    async function start() {
      const { FeedController } = await importCode<{ FeedController: Type<{ news: EventEmitter }> }>(
        'feed',
        routeCode,
      );
      const { clock, imports } = lockModule();
      const { app, url } = await serve({ imports, controllers: [FeedController] });
      const { news } = app.get(FeedController);
      const quiet = get(`${url}/feed/7`).on('error', () => undefined);
      await until(() => news.listenerCount('7') === 1);
      return { app, url, clock, news, quiet };
    }

    test('serves a client that reconnects', async () => {
      const { app, url, clock, news, quiet } = await start();
      const [first] = news.listeners('7');
      quiet.destroy();
      const again = fetch(`${url}/feed/7`);
      await until(() => app.get(LockService).gauges.waiting === 1);
      await until(() => clock.advance(100).then(() => news.listeners('7').some((one) => one !== first)));
      news.emit('7', 'hello');
      const reader = (await again).body!.pipeThrough(new TextDecoderStream()).getReader();
      expect([(await reader.read()).value, log.error]).toEqual(['hello\n', []]);
      await reader.cancel();
    });

    test.each(['is connected', 'has left'])('does not delay a shutdown if its client %s', async (state) => {
      const { app, news, quiet } = await start();
      news.emit('7', 'hello');
      const [response] = (await once(quiet, 'response')) as [EventEmitter];
      response.on('data', () => undefined).on('error', () => undefined);
      if (state === 'has left') quiet.destroy();
      await app.close();
      expect([news.listenerCount('7'), log.warn, log.error]).toEqual([0, [], []]);
    });
  });

describe('the feed of a gateway', () => {
  async function start() {
    const { FeedGateway } = await importCode<{ FeedGateway: Type<{ news: Subject<object> }> }>(
      'feed',
      gatewayCode,
    );
    const { app, url } = await serve({ imports: lockModule().imports, providers: [FeedGateway] }, (created) =>
      created.useWebSocketAdapter(new WsAdapter(created)),
    );
    const { news } = app.get(FeedGateway);
    const follow = async (): Promise<WebSocket> => {
      const client = new WebSocket(url.replace('http', 'ws'));
      await once(client, 'open');
      client.send(JSON.stringify({ event: 'follow', data: '7' }));
      await until(() => news.observed);
      return client;
    };
    return { app, news, follow };
  }

  test('serves a client that reconnects', async () => {
    const { news, follow } = await start();
    (await follow()).terminate();
    await until(() => !news.observed);
    const received = once(await follow(), 'message');
    news.next({ event: 'news', data: 'hello' });
    expect(String((await received)[0])).toBe('{"event":"news","data":"hello"}');
  });

  test('does not delay a shutdown', async () => {
    const { app, news, follow } = await start();
    await follow();
    await app.close();
    expect([news.observed, log.warn, log.error]).toEqual([false, [], []]);
  });
});
