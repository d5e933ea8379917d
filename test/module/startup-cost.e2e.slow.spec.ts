import { afterEach, expect, jest, test } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule } from 'nestjs-interlock';
import { closeLater } from '../support/apps/http-app.js';

const READERS = ['getMetadata', 'getOwnMetadata', 'hasMetadata', 'getOwnMetadataKeys'] as const;

afterEach(() => void jest.restoreAllMocks());

/** Counts how often a start reads the metadata of a plain provider's prototype and method. */
async function readsOf(imports: DynamicModule[]): Promise<number> {
  class Plain {
    run(): void {}
  }
  const targets: unknown[] = [Plain.prototype, Reflect.get(Plain.prototype, 'run')];
  const spies = READERS.map((name) => jest.spyOn(Reflect, name));
  await closeLater(await Test.createTestingModule({ imports, providers: [Plain] }).compile()).init();
  const reads = spies.flatMap(({ mock }): unknown[][] => mock.calls);
  jest.restoreAllMocks();
  return reads.filter((args) => args.some((arg) => targets.includes(arg))).length;
}

test('a start looks once at a class without decorators, and once at each of its methods', async () => {
  const ofNest = await readsOf([]);
  expect((await readsOf([LockModule.forRoot()])) - ofNest).toBe(2);
});
