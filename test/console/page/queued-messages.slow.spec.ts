import { join } from 'node:path';
import { beforeAll, expect, it } from '@jest/globals';
import { LockModule } from 'nestjs-interlock';
import { QueueModule, QueueService } from 'nestjs-interlock/queues';
import { root, run } from '../../../scripts/run.mjs';
import { consoleApp } from '../../support/apps/console-app.js';
import { useBrowser, visitUrl } from './visit.js';

useBrowser();

beforeAll(() => run(process.execPath, [join(root, 'scripts/build/console-page.mjs')]));

const MARKUP = '<img src=x onerror=alert(1)>';

it('pages through waiting and delayed messages, and reloads them only on request', async () => {
  const imports = [LockModule.forRoot(), QueueModule.forRoot()];
  const { app, url } = await consoleApp('Express', { open: true, write: true }, { imports });
  const queues = app.get(QueueService);
  await queues.pushAll(
    'mail',
    Array.from({ length: 11 }, (_, n) => ({ data: `mail ${n} ${MARKUP}`, key: 'ann' })),
  );
  await queues.push('mail', 'reminder', { delay: '5h' });

  const page = await visitUrl(`${url}/`, { at: '#queues' });
  let reads = 0;
  page.on('request', (request) => (reads += Number(request.url().includes('/messages?'))));
  const click = (name: string) => page.getByRole('button', { name, exact: true }).click();
  const row = (text: string) => page.locator('.messages > li', { hasText: text });

  await page.getByRole('link', { name: 'mail' }).click();
  expect(await row(`mail 0 ${MARKUP}`).innerText()).toContain('ready · key ann');
  await click('Next');
  expect(await row('mail 10').innerText()).toContain('behind an earlier message of its key');
  await queues.push('mail', 'newest', { key: 'ann' });
  await page.getByText('12 waiting').waitFor();
  await click('Refresh');
  await row('newest').waitFor();
  await page.getByRole('link', { name: 'Delayed' }).click();
  expect(await row('reminder').locator('time').innerText()).toMatch(/^in \d/);
  expect(reads).toBe(4);
  expect(await queues.inspect('mail')).toMatchObject({ waiting: 12, delayed: 1, inFlight: 0 });
});
