import { expect, it } from '@jest/globals';
import { describeError, describeForStorage } from './describe-error.js';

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

it.each([
  ['Cannot fetch https://shop:hunter2@example.com/a.', 'Cannot fetch https://shop:***@example.com/a.'],
  ['redis://:hunter2@host:6379 is down', 'redis://:***@host:6379 is down'],
  ['smtp://a@b.example:hunter2@host', 'smtp://a@b.example:***@host'],
  ['Invalid URL: mysql://root:h@unt/e#r?2@host/db', 'Invalid URL: mysql://root:***@host/db'],
  ['amqp://user:1234@host and amqp://user:5678@host', 'amqp://user:***@host and amqp://user:***@host'],
  ['{"url":"ftp://u:hunter2@host","to":"a@b"}', '{"url":"ftp://u:***@host","to":"a@b"}'],
  ['{"url":"ftp:\\/\\/u:hunter2@host"}', '{"url":"ftp:\\/\\/u:***@host"}'],
  ['postgres://host/db?user=u&password=hunter2&ssl=1', 'postgres://host/db?user=u&password=***&ssl=1'],
])('masks the password in %s', (message, masked) => {
  const cause = new Error(message);
  const thrown = new Error('Could not sync', { cause });
  const { stack } = cause;
  const described = describeError(thrown);
  expect(described.error).toBe(`Could not sync: ${masked}`);
  expect(described.stack).toContain(`Error: ${masked}\n`);
  expect([cause.message, cause.stack]).toEqual([message, stack]);
});

it.each([
  'https://example.com:8443/users/@me',
  'http://[::1]:3000?to=a@b.example',
  'ssh://git@example.com:22 refused a@b.example',
  'at run (file:///app/node_modules/@scope/name/index.js:1:2)',
  'at webpack://app/src/a.ts:1:2',
])('leaves %s as it is', (message) => {
  expect(describeError(new Error(message)).error).toBe(message);
});

it('masks a password before it abridges the message, wherever the cut falls', () => {
  for (let length = 150; length < 220; length++) {
    const message = `${'x'.repeat(length)} https://u:hunter2hunter2@host ${'y'.repeat(1_000)}`;
    expect(JSON.stringify(describeForStorage(new Error(message)))).not.toMatch(/u:h/);
  }
});

// A quadratic pattern would take hours.
it.each(['://a:', '://', '://a:1', '?password', '?', '@'])('describes a million times %s', (part) => {
  expect(describeForStorage(new Error(part.repeat(1_000_000))).error).toContain(' … ');
});
