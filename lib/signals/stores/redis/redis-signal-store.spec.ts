import { describe, expect, it } from '@jest/globals';
import type { RedisLink } from '../../../spi/server-link.js';
import { ManualClock } from '../../../testing/manual-clock.js';
import { RedisSignalStore } from './redis-signal-store.js';
import type { SyncRequest } from '../../signal-store.js';

const ACK: SyncRequest = {
  listener: 'me',
  leaseMs: 1_000,
  fetchesUnacked: false,
  added: [],
  removed: [],
  acks: [{ id: '1', to: { channel: 'sender', mark: '' }, text: '=1 me 1' }],
};

function idleListener(): { clock: ManualClock; isSentAtOnce: (request: SyncRequest) => Promise<boolean> } {
  const clock = new ManualClock();
  let sent = 0;
  const link = {
    listen: () => ({ channel: 'own', mark: '' }),
    run: () => Promise.resolve([++sent, '', []]),
  } as unknown as RedisLink;
  const signals = new RedisSignalStore(link, 'app', clock, {
    receive: () => undefined,
    missed: () => undefined,
  });
  const isSentAtOnce = async (request: SyncRequest): Promise<boolean> => {
    const before = sent;
    const synced = signals.sync(request);
    const atOnce = sent > before;
    await synced;
    expect(sent).toBe(before + 1);
    return atOnce;
  };
  return { clock, isSentAtOnce };
}

describe('signal acknowledgements on Redis', () => {
  it('are delayed in real time after an idle period, but not during a burst', async () => {
    const { clock, isSentAtOnce } = idleListener();
    expect(await isSentAtOnce(ACK)).toBe(false);
    await clock.advance(5);
    expect(await isSentAtOnce(ACK)).toBe(true);
    await clock.advance(6);
    expect(await isSentAtOnce(ACK)).toBe(false);
  });

  it('are not delayed when sent with a new subscription', async () => {
    const { isSentAtOnce } = idleListener();
    expect(await isSentAtOnce({ ...ACK, added: [{ name: 'x', maxRetained: 1 }] })).toBe(true);
  });
});
