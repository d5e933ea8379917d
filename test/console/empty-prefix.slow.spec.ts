import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockModule, LockService, memory, MemoryServer } from 'nestjs-interlock';
import { QueueService } from 'nestjs-interlock/queues';
import type { CommandIo } from '../../lib/cli/command-io.js';
import { webConsole } from '../../lib/cli/commands/web-console.js';
import { serveStandalone } from '../../lib/console/standalone-server.js';
import { consoleApp } from '../support/apps/console-app.js';
import { closeLater } from '../support/apps/http-app.js';

const server = new MemoryServer();
const shop = new LockService(memory({ server }), { prefix: 'shop' });
const mail = new LockService(memory({ server }), { prefix: 'mail' });
const queues = new QueueService(mail);

beforeAll(async () => {
  await shop.acquire('seat:1');
  await queues.push('outgoing', 'hello');
});
afterAll(async () => {
  queues.onApplicationShutdown();
  await Promise.all([shop.stop(), mail.stop()]);
});

it.each([
  ['shpo', /^There are no locks.* "shpo"/],
  ['shop', /^It shows the data .* "shop"/],
  ['mail', /^It shows the data .* "mail"/],
])('the command says whether the prefix %s has data', async (prefix, expected) => {
  const notes: unknown[] = [];
  const io: CommandIo = {
    json: false,
    print: () => undefined,
    note: (text) => void notes.push(text),
    confirm: async () => false,
  };

  await webConsole(memory({ server }), { prefix }, { port: 0, write: false, forMs: 1, prefix }, io);

  expect(notes).toEqual([expect.stringMatching(expected)]);
});

it('only a standalone console reports an empty prefix to the page', async () => {
  const { url } = closeLater(await serveStandalone(memory(), { prefix: 'shpo' }, { port: 0, write: false }));
  expect(await (await fetch(`${url}state?summary`)).json()).toMatchObject({ emptyPrefix: 'shpo' });

  const { ask } = await consoleApp('Express', { open: true }, { imports: [LockModule.forRoot({})] });
  const summary: unknown = await (await ask('/state?summary')).json();
  expect(summary).toMatchObject({ locks: { count: 0 } });
  expect(summary).not.toHaveProperty('emptyPrefix');
});
