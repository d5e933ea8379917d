/** A reply of Fastify is a thenable. Since 5.12.9, it does not settle if its client leaves before the end. */
import type { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { Controller, Get, Inject, Res, UseInterceptors } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf } from '../../support/apps/platforms.js';
import { until } from '../../support/until.js';

interface Reply {
  readonly raw: ServerResponse;
  readonly sent: boolean;
  send(body: unknown): PromiseLike<void>;
}

function endlessFile(): Readable {
  const file = new Readable({ read: () => undefined });
  file.push('first');
  return file;
}

@Controller()
class Downloads {
  reply: Reply | undefined;
  readonly resumed: string[] = [];

  constructor(@Inject(LockService) private readonly locks: LockService) {}

  @Get('Locked')
  @Locked('export')
  async decorated(@Res() reply: Reply) {
    return reply.send(endlessFile());
  }

  @Get('LockInterceptor')
  @UseInterceptors(LockInterceptor.on('export'))
  intercepted(@Res() reply: Reply) {
    return reply.send(endlessFile());
  }

  @Get('using')
  using(@Res() reply: Reply) {
    return this.locks.using('export', async () => void (await reply.send(endlessFile())));
  }

  @Get('released')
  async released(@Res() reply: Reply) {
    await (await this.locks.acquire('export')).release();
    return this.unlocked(reply);
  }

  @Get('releasedOnClose')
  async releasedOnClose(@Res() reply: Reply) {
    const lease = await this.locks.acquire('export');
    reply.raw.once('close', () => void lease.release());
    return this.unlocked(reply);
  }

  @Get('holdUntil')
  async untilRequest(@Res() reply: Reply) {
    await this.locks.using('export', { holdUntil: 'request' }, () => undefined);
    return reply.send(endlessFile());
  }

  @Get('refusal')
  @Locked('export')
  async refuse(@Res() reply: Reply) {
    await reply.send(endlessFile());
    this.resumed.push(reply.sent ? 'sent' : 'not sent');
  }

  @Get('unlocked')
  async unlocked(@Res() reply: Reply) {
    this.reply = reply;
    return reply.send(endlessFile());
  }

  @Get('callback')
  @Locked('export')
  async callback(@Res() reply: Reply) {
    this.reply = reply;
    return reply;
  }
}

async function request(route: string, onSendHooks: (() => Promise<void>)[] = []) {
  const module = await Test.createTestingModule({
    imports: [LockModule.forRoot()],
    controllers: [Downloads],
  }).compile();
  const app = closeLater(module.createNestApplication(await adapterOf('Fastify'), { logger: false }));
  const fastify = app.getHttpAdapter().getInstance() as { addHook(name: string, hook: unknown): void };
  for (const hook of onSendHooks) fastify.addHook('onSend', hook);
  await app.listen(0, '127.0.0.1');
  const [locks, downloads, client] = [module.get(LockService), module.get(Downloads), new AbortController()];
  const begun = fetch(`${await app.getUrl()}/${route}`, { signal: client.signal }).catch(() => undefined);
  const leave = async (): Promise<void> => {
    client.abort();
    await until(() => downloads.reply?.raw.destroyed !== false, 'the departure');
    for (let turn = 0; turn < 10; turn++) await nextTurn();
  };
  const released = () => until(() => locks.gauges.held === 0, 'the release');
  return { locks, downloads, begun, leave, released };
}

test.each(['Locked', 'LockInterceptor', 'using', 'holdUntil'])(
  'a handler that awaits its reply holds its lock of %s until the client leaves',
  async (route) => {
    const { locks, begun, leave, released } = await request(route);
    await begun;
    expect(locks.gauges.held).toBe(1);
    await leave();
    await released();
  },
);

test('a holder that continues finds its reply sent', async () => {
  const { downloads, begun, leave, released } = await request('refusal');
  await begun;
  await leave();
  await released();
  expect(downloads.resumed).toEqual(['sent']);
});

test('a handler that leaves its reply to a callback keeps its lock until that has sent it', async () => {
  const { locks, downloads, leave, released } = await request('callback');
  await until(() => downloads.reply !== undefined, 'the call');
  await leave();
  expect(locks.gauges.held).toBe(1);
  void downloads.reply?.send('done');
  await released();
});

test('the hooks of a reply whose client has left all run under the lock', async () => {
  const slow = Promise.withResolvers<void>();
  const held: number[] = [];
  const { locks, downloads, leave, released } = await request('callback', [
    () => slow.promise,
    async (): Promise<void> => void held.push(locks.gauges.held),
  ]);
  await until(() => downloads.reply !== undefined, 'the call');
  void downloads.reply?.send('done');
  await leave();
  slow.resolve();
  await released();
  expect(held).toEqual([1]);
});

test.each(['unlocked', 'released', 'releasedOnClose'])(
  'the reply of a handler without a lock is not marked as sent: %s',
  async (route) => {
    const { downloads, begun, leave } = await request(route);
    await begun;
    await leave();
    expect(downloads.reply?.sent).toBe(false);
  },
);
