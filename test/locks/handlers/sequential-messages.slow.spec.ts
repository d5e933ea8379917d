/** A message transport sends a reply as soon as it has the value, which is before the release. */
import { expect, test } from '@jest/globals';
import { UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { ClientProxyFactory, Transport } from '@nestjs/microservices';
import { firstValueFrom, of } from 'rxjs';
import { Locked, LockInterceptor, memory } from 'nestjs-interlock';
import { closeLater } from '../../support/apps/http-app.js';
import { changed } from '../../support/apps/rig.js';
import { Gate } from '../../support/gate.js';
import { freePort } from '../../support/network/ports.js';
import { MESSAGE, serveHandler, type Carrier } from '../once/transports.js';

const single = { wait: 0, onBusy: () => 'busy' };
const intercepted = (key: string): MethodDecorator => UseInterceptors(LockInterceptor.on(key, single));

/** Its client continues at the reply, without waiting for the completion. */
const EAGER: Carrier = {
  ...MESSAGE,
  async connect(module) {
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    await closeLater(module.createNestMicroservice({ ...tcp, logger: false })).listen();
    const client = ClientProxyFactory.create(tcp);
    closeLater({ close: async () => void (await client.close()) });
    return { send: async () => (await firstValueFrom(client.send<string>('run', {}))) === 'added' };
  },
};

test.each([
  ['LockInterceptor', [intercepted('a')], false],
  ['LockInterceptor around an Observable', [intercepted('a')], true],
  ['two lock interceptors', [intercepted('a'), intercepted('b')], false],
  ['LockInterceptor around @Locked', [Locked('b', single), intercepted('a')], true],
  ['two @Locked', [Locked('b', single), Locked('a', single)], true],
])("a client's next message finds its key free, with %s", async (_name, guards, isObservable) => {
  const releases = new Gate();
  const inner = memory();
  const backend = changed(inner, {
    release: (...args) => releases.opened.then(() => inner.release(...args)),
  });
  let messages = 0;
  const releaseAfterSecond: NestInterceptor = {
    intercept(_, next) {
      if (++messages === 2) setImmediate(() => releases.open());
      return next.handle();
    },
  };
  const run = () => (isObservable ? of('added') : Promise.resolve('added'));
  const decorators = [UseInterceptors(releaseAfterSecond), ...guards];
  const { client } = await serveHandler(EAGER, { isObservable, run }, decorators, { backend });
  expect([await client.send(), await client.send()]).toEqual([true, true]);
});
