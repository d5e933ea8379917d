import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, it } from '@jest/globals';
import { createCommandIo } from './command-io.js';

it('keeps a line break in a name from starting a line', async () => {
  const job = 'sync\nFORGED\u202e';
  const stream = new PassThrough();
  const io = createCommandIo(false, { input: stream, output: stream, notes: stream, environment: {} });
  io.print({}, () => `Paused ${job}`);
  io.note(['first', job]);
  expect(await text(stream.end())).toBe('Paused sync\\nFORGED\\u202e\nfirst\nsync\\nFORGED\\u202e\n');
});
