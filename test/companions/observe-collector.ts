import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { createGunzip } from 'node:zlib';

/**
 * Sets up `@nestjs/observe` to report to a mock collector on loopback. Import the package only through this function:
 * unless the environment names an endpoint when it loads, its default is the hosted service.
 */
export async function startObserve() {
  const batches: string[] = [];
  const collector = createServer((request, response) => {
    void text(request.pipe(createGunzip())).then((batch) => {
      batches.push(batch);
      response.end('{}');
    });
  });
  await once(collector.listen(0, '127.0.0.1').unref(), 'listening');
  const endpoint = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;
  process.env['OBSERVE_ENDPOINT'] = endpoint;
  const { createObserveModule } = await import('@nestjs/observe');
  const { ObserveModule, ObserveInstrument } = createObserveModule();
  assert(ObserveInstrument);
  const options = { endpoint, appKey: 'test', appSecret: 'test', serviceId: 'shop', flushInterval: 1_000 };
  return {
    module: ObserveModule.forRoot(options),
    instrument: ObserveInstrument,
    batches,
    close: () => void collector.close(),
  };
}
