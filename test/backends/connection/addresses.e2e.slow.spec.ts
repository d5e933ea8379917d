import { describe, expect, it } from '@jest/globals';
import { inspect } from 'node:util';
import { LockConfigurationError, LockService, type LockBackend } from 'nestjs-interlock';
import { mysql } from 'nestjs-interlock/mysql';
import { postgres } from 'nestjs-interlock/postgres';
import { redis } from 'nestjs-interlock/redis';
import { failureOf } from '../../support/apps/guarded-app.js';

type Make = (...given: never[]) => LockBackend;

const SCHEMA = { schema: 'locks' };

describe.each<[string, Make]>([
  ['redis', redis],
  ['postgres', (...given) => (given.length > 0 ? postgres(given[0]!, SCHEMA) : postgres(SCHEMA))],
  ['mysql', mysql],
])('the address of %s', (name, make) => {
  it.each([
    [undefined, 'undefined'],
    [null, 'null'],
    ['', '""'],
    [6379, '6379'],
  ])('does not fall back to the default when the setting is %j', (missing, shown) => {
    const given = () => make(missing as never);
    expect(given).toThrow(LockConfigurationError);
    expect(given).toThrow(
      `${name}() received ${shown} as its address; check that the setting is defined, and pass a URL such as '${name}://`,
    );
    expect(() => make()).not.toThrow();
  });

  it('is redacted when malformed, and the error shows the expected format', async () => {
    const locks = new LockService(make(`${name}://app:se#cret@localhost:1/shop` as never), {
      prefix: 'interlock',
    });
    const error = await failureOf(locks.start());
    expect((error as Error).message).toMatch(
      new RegExp(
        `^The lock backend "${name}" did not start: Cannot parse the address given to ${name}\\(\\): use the form ${name}://user:password@host:\\d+`,
      ),
    );
    expect(inspect(error, { depth: 20, showHidden: true })).not.toMatch(/cret/);
    await locks.stop();
  });
});

it('redacts a malformed cluster node address', async () => {
  const locks = new LockService(redis({ cluster: ['redis://:se#cret@localhost:1'] }), {
    prefix: 'interlock',
  });
  const error = await failureOf(locks.start());
  expect((error as Error).message).toContain('Cannot parse the address given to redis()');
  expect(inspect(error, { depth: 20, showHidden: true })).not.toMatch(/cret/);
  await locks.stop();
});
