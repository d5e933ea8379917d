import { once } from 'node:events';
import { createServer, request as send } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import helmet from 'helmet';
import { LockModule, LockService } from 'nestjs-interlock';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp, PLATFORMS } from '../../support/apps/console-app.js';
import { closeLater } from '../../support/apps/http-app.js';
import { useBrowser, visitUrl } from './visit.js';

useBrowser();

beforeAll(async () => {
  await run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]);
});

/** A reverse proxy that strips the `/ops` prefix. */
async function strippingProxy(target: string): Promise<string> {
  const { port, hostname } = new URL(target);
  const proxy = createServer((request, response) => {
    const path = request.url?.replace(/^\/ops/, '');
    const { method, headers } = request;
    const onward = send({ port, hostname, path, method, headers }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
    });
    onward.on('error', () => response.destroy());
    response.on('close', () => onward.destroy());
    request.pipe(onward);
  });
  proxy.listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  closeLater({
    close: async () => {
      proxy.close();
      proxy.closeAllConnections();
      await once(proxy, 'close');
    },
  });
  return `http://127.0.0.1:${(proxy.address() as AddressInfo).port}/ops`;
}

describe.each(PLATFORMS)('The console on %s', (platform) => {
  const prepare = (app: INestApplication): void => {
    app.setGlobalPrefix('api');
    if (platform === 'Express') app.use(helmet());
  };
  const start = () =>
    consoleApp(
      platform,
      { open: true, write: true, title: '<img src=x onerror=alert(1)>' },
      { imports: [LockModule.forRoot()] },
      prepare,
      '/api/interlock',
    );

  it('shows a lock in a browser, and releases it', async () => {
    const { app, url } = await start();
    const locks = app.get(LockService);
    const lease = await locks.acquire('seat:<img src=x onerror=alert(1)>');

    const page = await visitUrl(`${url}/`, { at: '#locks' });
    await page.getByRole('heading', { name: '<img src=x onerror=alert(1)>' }).waitFor();
    // such a key is stored as a hash, and shown as written once its holder has reported it
    await page.getByText(lease.key).waitFor();
    await page.getByRole('button', { name: /^Release…/ }).click();
    await page.getByRole('button', { name: 'Release lock' }).click();
    await page.getByText('was force-released').waitFor();
    expect(await locks.inspect(lease.key)).toBeNull();
    await page.getByRole('button', { name: 'Close' }).click();
    await page.getByText('No lock is held at the moment.').waitFor();
  });

  it('works behind a proxy that strips a path prefix', async () => {
    const { app, url } = await start();
    await using lease = await app.get(LockService).acquire('seat:12');
    const proxy = await strippingProxy(url);

    const page = await visitUrl(`${proxy}/api/interlock/`, { at: '#locks' });
    await page.getByText('live', { exact: true }).waitFor();
    await page.getByText(lease.key).waitFor();
  });
});
