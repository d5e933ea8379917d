import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { Test } from '@nestjs/testing';

type Package = typeof import('nestjs-interlock');

const VERSIONS = Symbol.for('nestjs-interlock.versions');

/** Loads another copy of the package, on the same Nest. */
async function loadCopy(version: string): Promise<Package & typeof import('nestjs-interlock/queues')> {
  const shared = await Promise.all(
    ['@nestjs/common', '@nestjs/core'].map(async (name) => [name, (await import(name)) as object] as const),
  );
  jest.resetModules();
  for (const [name, exports] of shared) jest.unstable_mockModule(name, () => exports);
  jest.unstable_mockModule('../../lib/common/version.js', () => ({ VERSION: version }));
  return { ...(await import('nestjs-interlock')), ...(await import('nestjs-interlock/queues')) };
}

function lockedClass({ Locked, currentLease }: Package) {
  class Seats {
    @Locked('seat')
    async sell(): Promise<string | undefined> {
      return currentLease()?.key;
    }
  }
  return Seats;
}

beforeEach(() => void Reflect.deleteProperty(globalThis, VERSIONS));

test('two copies of one version work together', async () => {
  const [application, library] = [await loadCopy('2.0.0'), await loadCopy('2.0.0')];
  expect(application.LockService).not.toBe(library.LockService);
  const Seats = lockedClass(library);
  const imports = [application.LockModule.forRoot()];
  const app = await (await Test.createTestingModule({ imports, providers: [Seats] }).compile()).init();
  expect(await app.get(Seats).sell()).toBe('seat');
  await app.close();
});

describe('with two versions', () => {
  test.each([0, 1])('the module of copy %d fails the startup, and names both', async (nth) => {
    const copies = [await loadCopy('2.0.0'), await loadCopy('2.1.0')];
    await expect(
      Test.createTestingModule({ imports: [copies[nth]!.LockModule.forRoot()] }).compile(),
    ).rejects.toThrow(/two versions of nestjs-interlock, (2.0.0 and 2.1.0|2.1.0 and 2.0.0),.*npm ls/);
  });

  test('a decorator or feature fails the startup although the lock service has not checked', async () => {
    const first = await loadCopy('2.0.0');
    const locks = new first.LockService(first.memory());
    const second = await loadCopy('2.1.0');
    const provider = { provide: Symbol.for('nestjs-interlock.locks'), useValue: locks };
    const module = { module: class Locks {}, global: true, providers: [provider], exports: [provider] };
    for (const metadata of [
      { imports: [module], providers: [lockedClass(second)] },
      { imports: [module, second.QueueModule.forRoot()] },
    ])
      await expect(Test.createTestingModule(metadata).compile()).rejects.toThrow('2.1.0 and 2.0.0');
  });
});

describe('beside a release that does not list its version', () => {
  const counter = Symbol.for('nestjs-interlock.commit.copies');
  afterEach(() => void Reflect.deleteProperty(globalThis, counter));

  test('the lock service is refused', async () => {
    const { LockService, memory } = await loadCopy('2.0.0');
    Reflect.set(globalThis, counter, 1);
    expect(() => new LockService(memory())).toThrow('2.0.0 and 0.13 or earlier');
  });
});
