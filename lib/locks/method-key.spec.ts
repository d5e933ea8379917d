import { expect, it } from '@jest/globals';
import { KeyParam } from './key-param.decorator.js';
import { Locked } from './locked.decorator.js';

it('rejects an out-of-range position at class definition', () => {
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

it('accepts a position within the parameters or a rest parameter', () => {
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
])('rejects the placeholder syntax %s, which would give all calls one key', (text, wrong, right) => {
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
});

it('treats other braces as literal text', () => {
  class Seats {
    @Locked('{hall}:{2}:<0>')
    sell(_seat: string, _buyer: string): void {}
  }
  expect(Seats).toBeDefined();
});
