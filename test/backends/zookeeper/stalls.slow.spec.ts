import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Connection } from '../../../lib/backends/zookeeper/client/connection.js';
import { getChildren } from '../../../lib/backends/zookeeper/client/requests.js';
import { ManualClock } from '../../../lib/testing/manual-clock.js';
import { ZookeeperServer } from '../../support/servers/zookeeper-server.js';

const LIMIT_MS = 1_000;
const TICKET = { id: 0n, password: Buffer.alloc(16), timeoutMs: 30_000 };
const LISTENER = { onEvent() {}, onCommitted() {}, onEnd() {} };

let server: ZookeeperServer;

beforeAll(async () => void (server = await ZookeeperServer.start()));
afterAll(() => server.stop());

async function stall(clock: ManualClock, ms: number): Promise<void> {
  clock.skip(ms);
  await clock.advance(0);
}

it('a request survives a stall that follows a late timer', async () => {
  const clock = new ManualClock();
  const host = { host: '127.0.0.1', port: server.port };
  const transport = { clock, tls: undefined, login: undefined, stallMs: LIMIT_MS };
  const connection = await Connection.open(host, transport, TICKET, 0n, LIMIT_MS, LISTENER);
  using _ = { [Symbol.dispose]: () => connection.close(new Error('the test has ended')) };
  await stall(clock, LIMIT_MS / 2);

  // The pause keeps the response unread until the overdue timers have fired.
  await server.freeze();
  const response = connection.send(getChildren('/')).catch(String);
  await stall(clock, 5 * LIMIT_MS);
  await server.thaw();
  expect(await response).toEqual(['zookeeper']);
});
