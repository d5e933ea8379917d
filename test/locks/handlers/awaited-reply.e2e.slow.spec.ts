/** A reply of Fastify is a thenable. Since 5.12.9, it does not settle if its client leaves before the end. */
import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { Controller, Get, Inject, Res, UseInterceptors } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { adapterOf } from '../../support/apps/platforms.js';
import { until } from '../../support/until.js';

interface Reply {
  send(body: unknown): Reply;
}

function endlessFile(): Readable {
  const file = new Readable({ read: () => undefined });
  file.push('first');
  return file;
}

@Controller()
class Downloads {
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

  @Get('holdUntil')
  async untilRequest(@Res() reply: Reply) {
    await this.locks.using('export', { holdUntil: 'request' }, () => undefined);
    return reply.send(endlessFile());
  }
}

test.each(['Locked', 'LockInterceptor', 'using', 'holdUntil'])(
  'a handler that awaits its reply holds its lock of %s until the client leaves',
  async (route) => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      controllers: [Downloads],
    }).compile();
    const app = closeLater(module.createNestApplication(await adapterOf('Fastify'), { logger: false }));
    await app.listen(0, '127.0.0.1');
    const locks = module.get(LockService);
    const client = new AbortController();
    const { body } = await fetch(`${await app.getUrl()}/${route}`, { signal: client.signal });
    await body?.getReader().read();
    expect(locks.gauges.held).toBe(1);
    client.abort();
    await until(() => locks.gauges.held === 0, 'the release');
  },
);
