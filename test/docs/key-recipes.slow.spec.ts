/** Runs the keys that the guide to locks recommends, and the mistaken keys that it warns of. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { LockTimeoutError } from 'nestjs-interlock';
import { LockDriver, provideLocks } from 'nestjs-interlock/testing';
import { importSnippet } from './import-snippet.js';

type Method = (first: string, second?: string) => Promise<void>;
type Arguments = Parameters<Method>;

const GAMES = 'Build the lock key from arguments';
const OPTIONAL = 'Optional values';

let driver: LockDriver;

beforeEach(() => {
  driver = new LockDriver({ wait: 0 });
});
afterEach(() => driver.locks.stop());

/** Returns whether the second call is refused while the first one runs. */
async function excludes(
  heading: string,
  first: Arguments,
  second: Arguments,
  key?: string,
): Promise<boolean> {
  const exported = await importSnippet<Record<string, new () => Record<string, Method>>>(
    'locks',
    heading,
    (code) =>
      code
        .replace(/(?<=@Locked\().*(?=\)\n)/, (printed) => key ?? printed)
        .replace(/async \w+(\(.*) \{\}/, 'async run$1 { await this.work(); }\n  work = async () => {};'),
  );
  const object = provideLocks(new (Object.values(exported)[0]!)(), driver.locks);
  let finish = (): void => undefined;
  object['work'] = () =>
    new Promise((resolve) => {
      finish = resolve;
    });
  const running = object['run']!(...first);
  await driver.clock.settle();
  object['work'] = async () => undefined;
  try {
    await object['run']!(...second);
    return false;
  } catch (error) {
    if (error instanceof LockTimeoutError) return true;
    throw error;
  } finally {
    finish();
    await running;
  }
}

test('a player joins one game at a time only if the key names the player too', async () => {
  expect(await excludes(GAMES, ['chess', 'ada'], ['go', 'ada'])).toBe(true);
  expect(await excludes(GAMES, ['chess', 'ada'], ['chess', 'bob'])).toBe(true);
  expect(await excludes(GAMES, ['chess', 'ada'], ['go', 'bob'])).toBe(false);
  expect(await excludes(GAMES, ['chess', 'ada'], ['go', 'ada'], `'game:<game>'`)).toBe(false);
});

test('sign-ups without a voucher exclude each other only with a constant fallback', async () => {
  const constant = `(email: string, voucher?: string) => 'voucher:' + (voucher ?? 'none')`;

  expect(await excludes(OPTIONAL, ['ada', 'gift'], ['bob', 'gift'])).toBe(true);
  expect(await excludes(OPTIONAL, ['ada'], ['bob'])).toBe(false);
  expect(await excludes(OPTIONAL, ['ada'], ['bob'], constant)).toBe(true);
});
