import { describe, expect, it, jest } from '@jest/globals';
import { losslessJson } from '../../lib/common/json/lossless-json.js';
import { createMessage } from '../../lib/queues/input/push-options.js';
import type { ResolvedQueue } from '../../lib/queues/input/queue-settings.js';

const messageOf = (data: unknown): string => createMessage('id', data, undefined, {} as ResolvedQueue).data;

describe.each([
  ['a message', messageOf, 1_000_000],
  ['a signal or stored job', (data: unknown) => losslessJson(data, 65_536, 'Refused'), 65_536],
])('the payload of %s', (_, serialize, limit) => {
  it.each<[string, unknown]>([
    ['a Buffer', Buffer.alloc(2_000_000)],
    ['a nested typed array', { files: [{ content: new Uint8Array(2_000_000) }] }],
    ['many Buffers', Array.from({ length: 100 }, () => Buffer.alloc(20_000))],
    ['a string', { text: 'x'.repeat(2_000_000) }],
    ['the name of a property', { ['x'.repeat(2_000_000)]: 1 }],
    ['a list of rows with null columns', Array.from({ length: 20_000 }, () => ({ ['x'.repeat(100)]: null }))],
    ['a sparse array', Object.assign([], { length: 2_000_000 })],
    ['the result of toJSON', { toJSON: () => ({ file: Buffer.alloc(2_000_000) }) }],
  ])('is refused before it is serialized if %s is too large', (_name, data) => {
    using stringify = jest.spyOn(JSON, 'stringify');
    expect(() => serialize(data)).toThrow(/over the limit/);
    expect(stringify.mock.calls.length).toBe(0);
  });

  it('is read only up to the limit if its entities share a relation', () => {
    let reads = 0;
    const shop = {
      get catalog(): string {
        reads++;
        return 'x'.repeat(1_000);
      },
    };
    const orders = Array.from({ length: 20_000 }, (_order, id) => ({ id, shop }));
    expect(() => serialize(orders)).toThrow(/over the limit/);
    expect(reads).toBeLessThanOrEqual(limit / 1_000 + 1);
  });

  it.each<[string, unknown]>([
    ['plain values', { list: [1, null, true, '', [], {}], omitted: undefined, '': 0 }],
    ['a boxed string', Object('text')],
    ['raw JSON', (JSON as JSON & { rawJSON(text: string): object }).rawJSON('1')],
    ['what toJSON omits', { hidden: { content: 'x'.repeat(100), toJSON: () => undefined } }],
    ['a Date', new Date(0)],
  ])('may reach the limit exactly with %s', (_name, part) => {
    const padded = (length: number) => [part, part, 'x'.repeat(length)];
    const room = limit - JSON.stringify(padded(0)).length;
    expect(serialize(padded(room)).length).toBe(limit);
    expect(() => serialize(padded(room + 1))).toThrow(/over the limit/);
  });

  it('may hold a large Buffer that its toJSON omits', () => {
    expect(serialize({ content: Buffer.alloc(2_000_000), toJSON: () => 'file' })).toBe('"file"');
  });

  it.each<[string, () => unknown]>([
    [
      'returns its object',
      () =>
        new (class Price {
          cents = 1_250;
          toJSON() {
            this.cents /= 100;
            return this;
          }
        })(),
    ],
    [
      'consumes an iterator',
      () => ({
        rest: [1, 2].values(),
        toJSON(this: { rest: Iterable<number> }) {
          return [...this.rest];
        },
      }),
    ],
    [
      'returns another object with toJSON',
      () => ({
        toJSON: () =>
          new (class Inner {
            id = 1;
            toJSON() {
              return 2;
            }
          })(),
      }),
    ],
    ['reads its key', () => ({ toJSON: (key: string) => key })],
  ])('is what JSON.stringify makes of it if a toJSON %s', (_name, create) => {
    const payloadOf = () => ({ first: 1, list: [0, create()], ['__proto__']: create(), last: 2 });
    const payload = payloadOf();
    const [, part] = payload.list;
    expect([serialize(create()), serialize(payload)]).toEqual(
      [create(), payloadOf()].map((one) => JSON.stringify(one)),
    );
    expect(payload.list[1]).toBe(part);
  });

  it('keeps each result of a toJSON that refills one object', () => {
    const shared = { inner: { id: 0 } };
    const part = (id: number) => ({ toJSON: () => (Object.assign(shared.inner, { id }), shared) });
    expect(serialize([part(1), part(2)])).toBe('[{"inner":{"id":1}},{"inner":{"id":2}}]');
  });

  it('is reported as circular, however often it refers to itself', () => {
    const data: Record<string, unknown> = {};
    expect(() =>
      serialize(Object.assign(data, { text: 'x'.repeat(20_000), left: data, right: data })),
    ).toThrow(/circular/);
  });
});

it('a message may hold a small Buffer', () => {
  expect(messageOf(Buffer.of(1))).toBe('{"type":"Buffer","data":[1]}');
});

it('a message may hold a large Buffer with a toJSON of its own', () => {
  expect(JSON.parse(messageOf([Object.assign(Buffer.alloc(2_000_000), { toJSON: () => 'file' })]))).toEqual([
    'file',
  ]);
});
