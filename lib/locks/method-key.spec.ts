import { expect, it } from '@jest/globals';
import { KeyParam } from './key-param.decorator.js';
import { Locked } from './locked.decorator.js';

it('a position beyond the parameters is refused, when the class is defined', () => {
  expect(() => {
    class Seats {
      @Locked('seat:<2>')
      sell(_seat: string, _buyer = 'nobody'): void {}
    }
    return Seats;
  }).toThrow(
    '<2> in the key of the lock on Seats.sell is beyond its parameters (there are 2); the first one is <0>.',
  );
});

it('a position among the parameters is not, nor one of a rest', () => {
  class Seats {
    @Locked('seat:<1>')
    sell(_seat: string, _buyer = 'nobody'): void {}

    @Locked('seat:<3.id>')
    sellAll(..._seats: object[]): void {}
  }
  expect(Seats).toBeDefined();
});

it.each([
  ['seat:{_seat}', '{_seat}', '<_seat>'],
  ['seat:{0}', '{0}', '<0>'],
  ['seat:{0.id}', '{0.id}', '<0.id>'],
  ['seat:{who}', '{who}', '<who>'],
])(
  'a placeholder that is written %s is refused, because all calls would have one key',
  (text, wrong, right) => {
    const define = () => {
      class Seats {
        @Locked(text)
        sell(_seat: object, @KeyParam('who') _buyer: string): void {}
      }
      return Seats;
    };
    expect(define).toThrow(
      `${wrong} in the key "${text}" of the lock on Seats.sell is literal text, so all calls would share one key; a placeholder is written ${right}.`,
    );
  },
);

it('braces around anything else are part of the key', () => {
  class Seats {
    @Locked('{hall}:{2}:<0>')
    sell(_seat: string, _buyer: string): void {}
  }
  expect(Seats).toBeDefined();
});
