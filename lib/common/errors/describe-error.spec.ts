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
  [
    'an aggregate of two statements that begin alike',
    new AggregateError([Object.assign(new Error('Failed query: select\nparams: 1'), { params: [1] }), query]),
  ],
])("leaves a statement's parameters out of %s", (_, thrown) => {
  const { error, stack } = describeError(thrown);
  expect(error).toContain('Failed query: insert');
  expect(`${error} ${stack}`).not.toContain('hunter2');
});
