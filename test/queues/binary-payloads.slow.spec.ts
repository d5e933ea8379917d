import { describe, expect, it, jest } from '@jest/globals';
import { losslessJson } from '../../lib/common/json/lossless-json.js';
import { createMessage } from '../../lib/queues/input/push-options.js';
import type { ResolvedQueue } from '../../lib/queues/input/queue-settings.js';

const messageOf = (data: unknown): string => createMessage('id', data, undefined, {} as ResolvedQueue).data;

describe.each([
  ['a message', messageOf],
  ['a signal or stored job', (data: unknown) => losslessJson(data, 65_536, 'Refused')],
])('the payload of %s', (_, serialize) => {
  it.each<[string, unknown]>([
    ['a Buffer', Buffer.alloc(2_000_000)],
    ['a nested typed array', { files: [{ content: new Uint8Array(2_000_000) }] }],
    ['many Buffers', Array.from({ length: 100 }, () => Buffer.alloc(20_000))],
  ])('is refused before it is serialized if %s is too large', (_name, data) => {
    using stringify = jest.spyOn(JSON, 'stringify');
    expect(() => serialize(data)).toThrow(/binary data .*over the limit/);
    expect(stringify.mock.calls.length).toBe(0);
  });

  it('may hold a large Buffer that its toJSON omits', () => {
    expect(serialize({ content: Buffer.alloc(2_000_000), toJSON: () => 'file' })).toBe('"file"');
  });

  it('is reported as circular, however often it refers to itself', () => {
    const data: Record<string, unknown> = {};
    expect(() => serialize(Object.assign(data, { left: data, right: data }))).toThrow(/circular/);
  });
});

it('a message may hold a small Buffer', () => {
  expect(messageOf(Buffer.of(1))).toBe('{"type":"Buffer","data":[1]}');
});
