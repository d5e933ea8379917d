import { expect, it } from '@jest/globals';
import { BackendError } from '../../spi/backend-error.js';
import { ManualClock } from '../../testing/manual-clock.js';
import { OutageLogger } from './outage-logger.js';

const server = { node: 'a:1', role: 'primary' };

it.each<[string, (outage: OutageLogger) => void]>([
  ['is up again', (outage) => outage.nodeUp({ type: 'node-up', ...server })],
  ['is responding again', (outage) => outage.end()],
])('does not count an outage from an earlier one that has ended with "%s"', async (_, recover) => {
  const clock = new ManualClock();
  const lines: string[] = [];
  const ignore = (): void => undefined;
  const outage = new OutageLogger(clock, {
    log: (line) => lines.push(line),
    warn: ignore,
    debug: ignore,
    error: ignore,
  });
  outage.broken(new BackendError('The connection is down.', 'unknown', { node: server.node }));
  await clock.advance(8_000);
  recover(outage);
  await clock.advance(10_000);
  outage.unconfirmed('A release was not confirmed.');
  await clock.advance(1_000);
  outage.nodeDown({ type: 'node-down', ...server, error: 'no response' });
  await clock.advance(39_000);
  outage.nodeUp({ type: 'node-up', ...server });
  await clock.advance(1_000);
  expect(lines).toEqual([expect.stringContaining('after 8 s'), expect.stringContaining('after 40 s')]);
});
