import { EventEmitter, once } from 'node:events';
import { expect, it } from '@jest/globals';
import { ManualClock } from '../../../../testing/manual-clock.js';
import { slotOf } from '../../servers/slots.js';
import { NodeRedisClusterAdapter, REDIRECTION_TIMEOUT_MS } from './cluster-adapter.js';
import type { NodeRedisCluster, SendOptions } from './node-redis-client.js';

/** The key has moved to a node that never connects, so its command stays queued until it is aborted. */
function clusterWithMoved(key: string): NodeRedisCluster {
  const client = Object.assign(new EventEmitter(), {
    isOpen: true,
    isReady: true,
    sendCommand: () => Promise.reject(new Error(`MOVED ${slotOf(key)} 127.0.0.1:7001`)),
  });
  const master = { client, host: '127.0.0.1', port: 7000 };
  return Object.assign(new EventEmitter(), {
    isOpen: true,
    masters: [master],
    slots: { [slotOf(key)]: { master } },
    async sendCommand(_key: string, _isReadonly: false, _args: string[], { abortSignal }: SendOptions) {
      await once(abortSignal, 'abort');
      throw new Error('aborted');
    },
  }) as unknown as NodeRedisCluster;
}

it('leaves a redirected command half of its timeout after a stall', async () => {
  const clock = new ManualClock();
  const adapter = new NodeRedisClusterAdapter(clusterWithMoved('key'), clock);
  let failure: unknown;
  adapter.evalsha('sha', 1, 'key').catch((error: unknown) => (failure = error));
  await clock.advance(1);

  clock.skip(10 * REDIRECTION_TIMEOUT_MS);
  await clock.advance(REDIRECTION_TIMEOUT_MS / 2 - 1);
  expect(failure).toBeUndefined();
  await clock.advance(1);
  expect(failure).toEqual(new Error('aborted'));
});
