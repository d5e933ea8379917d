import { describe, expect, it } from '@jest/globals';
import {
  JobHandler,
  KeyParam,
  LeaderOnly,
  Locked,
  OncePerKey,
  OncePerTick,
  OnDeposed,
  OnElected,
  OnJobFailed,
  Sharded,
} from 'nestjs-interlock';
import { Consumes } from 'nestjs-interlock/queues';
import { OnSignal } from 'nestjs-interlock/signals';

describe.each(
  Object.entries({
    '@Locked': Locked('key'),
    '@OncePerKey': OncePerKey('key', { within: '1h' }),
    '@OncePerTick': OncePerTick(),
    '@LeaderOnly': LeaderOnly(),
    '@Sharded': Sharded({ group: 'imports', shards: 2 }),
    '@OnElected': OnElected(),
    '@OnDeposed': OnDeposed(),
    '@JobHandler': JobHandler('mail'),
    '@OnJobFailed': OnJobFailed(),
    '@Consumes': Consumes('mail'),
    '@OnSignal': OnSignal('paid'),
  }),
)('%s', (name, decorator) => {
  class Seats {}

  it('names the class that it is on', () => {
    expect((): unknown => Reflect.apply(decorator, undefined, [Seats])).toThrow(
      `${name} is on the class Seats, but it applies only to methods;`,
    );
  });

  it('names the field that it is on', () => {
    expect((): unknown => Reflect.apply(decorator, undefined, [Seats.prototype, 'rows'])).toThrow(
      `${name} is on Seats.rows,`,
    );
  });
});

it('@KeyParam names the class whose constructor it is on', () => {
  expect(() => KeyParam('id')(class Seats {}, undefined, 0)).toThrow('is on a constructor of Seats, which');
});
