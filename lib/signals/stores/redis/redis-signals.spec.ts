import { describe, expect, it } from '@jest/globals';
import type { RedisLink } from '../../../spi/server-link.js';
import { ManualClock } from '../../../testing/manual-clock.js';
import { RedisSignals } from './redis-signals.js';
import type { Visit } from '../../signal-server.js';

const ANSWER: Visit = {
  listener: 'me',
  leaseMs: 1_000,
  wantsLetters: false,
  looks: [],
  left: [],
  answers: [{ id: '1', to: { channel: 'sender', mark: '' }, text: '=1 me 1' }],
};

function idleListener(): { clock: ManualClock; isSentAtOnce: (visit: Visit) => Promise<boolean> } {
  const clock = new ManualClock();
  let sent = 0;
  const link = {
    listen: () => ({ channel: 'own', mark: '' }),
    run: () => Promise.resolve([++sent, '', []]),
  } as unknown as RedisLink;
  const signals = new RedisSignals(link, 'app', clock, { receive: () => undefined, missed: () => undefined });
  const isSentAtOnce = async (visit: Visit): Promise<boolean> => {
    const before = sent;
    const visited = signals.visit(visit);
    const atOnce = sent > before;
    await visited;
    expect(sent).toBe(before + 1);
    return atOnce;
  };
  return { clock, isSentAtOnce };
}

describe('the answer to a signal on Redis', () => {
  it('gives way to the neighbours after a silence, though nobody moves the clock, and not in a series', async () => {
    const { clock, isSentAtOnce } = idleListener();
    expect(await isSentAtOnce(ANSWER)).toBe(false);
    await clock.advance(5);
    expect(await isSentAtOnce(ANSWER)).toBe(true);
    await clock.advance(6);
    expect(await isSentAtOnce(ANSWER)).toBe(false);
  });

  it('holds up nobody who begins to wait with it', async () => {
    const { isSentAtOnce } = idleListener();
    expect(await isSentAtOnce({ ...ANSWER, looks: [{ name: 'x', most: 1 }] })).toBe(true);
  });
});
