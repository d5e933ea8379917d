import { expect, it } from '@jest/globals';
import { describeError } from './describe-error.js';

it('limits the logged description of an error that quotes a huge body, and keeps its end', () => {
  const { error, stack = '' } = describeError(new Error(`${'x'.repeat(2_000_000)} is invalid`));
  expect(error).toMatch(/ is invalid$/);
  expect(error.length + stack.length).toBeLessThan(32_000);
});

const query = Object.assign(
  new Error('Failed query: insert\nparams: 1,hunter2', { cause: new Error('duplicate key') }),
  {
    params: [1, 'hunter2'],
  },
);

it.each([
  ['itself', query],
  [
    'a wrapper that repeats it',
    new Error(`Import failed: ${query.message}: duplicate key`, { cause: query }),
  ],
])("leaves a statement's parameters out of %s, and keeps the reason", (_, thrown) => {
  const { error, stack } = describeError(thrown);
  expect(error).toMatch(/Failed query: insert: duplicate key$/);
  expect(`${error} ${stack}`).not.toContain('hunter2');
});

it.each([
  ['a copy of the message', new Error(query.message)],
  ['a copy behind a prefix', new Error(`Import failed: ${query.message}`)],
  [
    'an aggregate of two statements that begin alike',
    new AggregateError([Object.assign(new Error('Failed query: select\nparams: 1'), { params: [1] }), query]),
  ],
])("leaves a statement's parameters out of %s", (_, thrown) => {
  const { error, stack } = describeError(thrown);
  expect(error).toContain('Failed query: insert');
  expect(`${error} ${stack}`).not.toContain('hunter2');
});

it("leaves a statement's parameters out of a stack that has another message, and keeps the frames", () => {
  const { stack } = describeError(Object.assign(new Error('Could not save'), { stack: query.stack }));
  expect(stack).toMatch(/Failed query: insert.*\n {4}at /);
  expect(stack).not.toContain('hunter2');
});

it('says that it has omitted the end of a copied message', () => {
  const { error } = describeError(new Error(`${query.message}: duplicate key`));
  expect(error).toBe('Failed query: insert (parameters and any later text omitted)');
});

it('keeps other text that mentions parameters', () => {
  expect(describeError(new Error('Invalid request\nparams: id')).error).toBe('Invalid request\nparams: id');
});
