import 'reflect-metadata';
import { runInThisContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import type { Method } from '../nest/methods/method-wrapper.js';
import { methodKeys } from './method-key.js';

function keysFor(parameters: string, key: string): unknown {
  const method = runInThisContext(`(function (${parameters}) {})`) as Method;
  return methodKeys(key.split(' '), method, {}, 'run', 'Bank.run')(['a', 'b'], {});
}

it.each([
  ['from2, to', '<from> <to>', ['a', 'b']],
  ['to13, from$1', '<from> <to> x:<to>', ['b', 'a', 'x:a']],
  ['from2, from', '<from>', ['b']],
  ['id12, id2', '<id1> <id2>', ['a', 'b']],
  ['a, b, unit2 = "kg"', '<unit>', ['kg']],
  ['...ids2', '<ids.1>', ['b']],
  ['class2', '<class>', ['Object']],
])('finds the parameters (%s) for %s', (parameters, key, keys) => {
  expect(keysFor(parameters, key)).toEqual(keys);
});

it.each([
  ['account1, account2', '<account>'],
  ['from2, from22', '<from>'],
  ['source, from2', '<from> <from2>'],
  ['id12', '<id> <id1>'],
  ['line1', '<line>'],
  ['fromId', '<from>'],
  ['{ id }, id2', '<id>'],
])('does not guess among (%s) for %s', (parameters, key) => {
  expect(() => keysFor(parameters, key)).toThrow(/names no parameter|destructured/);
});
