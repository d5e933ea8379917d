import { expect, it } from '@jest/globals';
import type { QueueService } from 'nestjs-interlock/queues';
import { redis } from 'nestjs-interlock/redis';
import { serveStandalone } from '../../../lib/console/standalone-server.js';
import { closeLater } from '../../support/apps/http-app.js';
import { until } from '../../support/until.js';
import { button, redisConsole, useConsolePage } from './redis-console.js';
import { go, visitUrl } from './visit.js';

useConsolePage();

async function deadLetter(queues: QueueService, data: unknown): Promise<string> {
  const { id } = await queues.push('mail', data);
  await queues.reject('mail', id);
  return id;
}

it('purges a queue as its dialog says, and only the dead letters that it has counted', async () => {
  const { queues, open } = await redisConsole();
  for (const data of ['first', 'second']) await deadLetter(queues, data);
  await queues.pushAll(
    'mail',
    Array.from({ length: 26 }, (_, data) => ({ data })),
  );
  const page = await open('#queue=mail');

  await button(page, 'Purge…: mail').click();
  await page.getByText('That is 26 messages now, and any that arrive before the purge ends.').waitFor();
  await queues.push('mail', 'later');
  await button(page, 'Purge').click();
  await page.getByText('Deleted 27 messages of "mail".').waitFor();
  await button(page, 'Close').click();
  expect(await queues.inspect('mail')).toMatchObject({ waiting: 0, dead: 2 });
  await queues.push('mail', 'kept');

  await button(page, 'Purge dead letters…: mail').click();
  await page.getByText('The 2 dead letters that you see now will be deleted').waitFor();
  await deadLetter(queues, 'third');
  await button(page, 'Purge').click();
  await page.getByText('Deleted 2 dead letters of "mail".').waitFor();
  expect((await queues.listDead('mail')).messages).toMatchObject([{ data: 'third' }]);
  expect(await queues.inspect('mail')).toMatchObject({ waiting: 1 });

  const reader = await open('#queue=mail', { staff: 'reader' });
  await reader.getByRole('region', { name: 'Counts' }).waitFor();
  expect(await reader.getByRole('button', { name: /^Purge/ }).count()).toBe(0);
});

it('can purge the queue that has filled Redis, although it is first opened then', async () => {
  const { server, locks, queues, open } = await redisConsole();
  await queues.pushAll('mail', [{ data: 1 }, { data: 2 }]);
  await server.call('CONFIG', 'SET', 'maxmemory', '1');
  await until(async () => {
    await expect(locks.acquire('seat:12', { wait: 0 })).rejects.toThrow('out of memory');
    return (await locks.health()).status === 'down';
  }, 'a full server');

  const page = await open('#queue=mail');
  await button(page, 'Purge…: mail').click();
  await button(page, 'Purge').click();
  await page.getByText('Deleted 2 messages of "mail".').waitFor();
  await go(page, '#overview');
  await page
    .getByRole('list', { name: 'Warnings' })
    .getByText(/memory/)
    .first()
    .waitFor();
});

it('refuses to retry a dead letter into a full queue in standalone mode', async () => {
  const { server, queues } = await redisConsole({ queues: { maxLength: 1 } });
  const id = await deadLetter(queues, 'failed');
  await queues.push('mail', 'waiting');
  await until(
    async () => String(await server.call('KEYS', '*queue-rules*')) !== '',
    'the report of the limit',
  );
  const { url } = closeLater(
    await serveStandalone(redis(server.url), { prefix: 'shop' }, { port: 0, write: true }),
  );

  const page = await visitUrl(url.replace('localhost', '127.0.0.1'), { at: '#queue=mail?state=dead' });
  await button(page, `Retry…: ${id}`).click();
  await button(page, 'Retry').click();
  await page
    .getByRole('dialog')
    .getByText(/is full/)
    .waitFor();
  expect(await queues.inspect('mail')).toMatchObject({ waiting: 1, dead: 1 });
});

it('shows the full text of a dead letter, and offers only more of a message that was shortened', async () => {
  const { queues, open } = await redisConsole();
  const data = Array.from({ length: 800 }, (_, nth) => nth).join();
  await deadLetter(queues, data);
  await queues.push('mail', data);
  const page = await open('#queue=mail?state=dead');
  await page.getByTitle('Show full text').click();
  expect(await page.getByTitle('Show less').innerText()).toBe(JSON.stringify(data));

  await page.getByRole('link', { name: 'Waiting' }).click();
  await page.getByTitle('Show more').waitFor();
  expect(await page.getByTitle('Show full text').count()).toBe(0);
});
