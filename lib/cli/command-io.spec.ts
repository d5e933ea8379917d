import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, it } from '@jest/globals';
import { createCommandIo, table } from './command-io.js';

it('keeps a line break in a name from starting a line', async () => {
  const job = 'sync\nFORGED\u202e';
  const stream = new PassThrough();
  const io = createCommandIo(false, { input: stream, output: stream, notes: stream, environment: {} });
  io.print({}, () => `Paused ${job}`);
  io.note(['first', job]);
  expect(await text(stream.end())).toBe('Paused sync\\nFORGED\\u202e\nfirst\nsync\\nFORGED\\u202e\n');
});

it('aligns the columns after the key of a tick, but not after a far longer one', () => {
  const tick = 'tick:SubscriptionRenewalService.sendReminders:2027-01-03T01:00:00Z/manual';
  const rows = ['seat:1', tick, 'k'.repeat(500)].map((key) => [key, 'MODE']);
  const columns = table(['KEY', 'MODE'], rows).map((line) => line.indexOf('MODE'));
  expect(columns).toEqual([...Array<number>(3).fill(tick.length + 2), 502]);
});
