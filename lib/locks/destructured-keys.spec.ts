import { runInThisContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import { LockKeyError } from '../common/errors/errors.js';
import type { Method } from '../nest/methods/method-wrapper.js';
import { KeyParam } from './key-param.decorator.js';
import { methodKeys } from './method-key.js';

const FIRST = { id: 'a', class: 'economy', user: { id: 'u' } };

function keyFor(
  parameters: string,
  key: string,
  args: unknown[] = [FIRST, { id: 'b' }],
  target = {},
): unknown {
  const method = runInThisContext(`(function (${parameters}) {})`) as Method;
  return methodKeys(key, method, target, 'run', 'Bank.run')(args, {});
}

it.each([
  ['{ id }', '<id>', 'a'],
  ['from, { id }', '<from.id>:<id>', 'a:b'],
  ['{ id: renamed }', '<id>', 'a'],
  ['{ id = "other" } = {}', '<id>', 'a'],
  ['{ user }', '<user.id>', 'u'],
  ['{ user: { id } }, { id: other }', '<user.id>:<id>', 'u:b'],
])('reads a property of (%s) for %s', (parameters, key, expected) => {
  expect(keyFor(parameters, key)).toBe(expected);
});

it('prefers a parameter, a marked parameter and the class to a property of their name', () => {
  const marked = {};
  KeyParam('id')(marked, 'run', 1);
  expect(keyFor('{ id: other }, id', '<id>', [FIRST, 'named'])).toBe('named');
  expect(keyFor('{ id }, other', '<id>', [FIRST, 'marked'], marked)).toBe('marked');
  expect(keyFor('{ class: kind }', '<class>')).toBe('Object');
});

it('rejects a property of two parameters, and suggests both', () => {
  expect(() => keyFor('{ id }, { id: other }', '<id.x>')).toThrow(': <0.id.x> or <1.id.x>.');
});

it('rejects a property if a bundler may have renamed a parameter of that name', () => {
  expect(() => keyFor('id2, { id: other }', '<id>')).toThrow('could also mean another parameter');
});

it.each(['{ id: renamed }', '{ user: { renamed } }', '{ ...renamed }'])(
  'does not take a variable of (%s) for a property',
  (parameters) => expect(() => keyFor(parameters, '<renamed>')).toThrow('names no parameter'),
);

it.each([[[]], [[null]], [[{}]]])('fails a call with the arguments %j', (args) => {
  expect(() => keyFor('{ id } = {}', '<id>', args)).toThrow(LockKeyError);
});
