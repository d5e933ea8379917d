import { describe, expect, it } from '@jest/globals';
import { Module, type ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, LockService, lockServiceToken } from 'nestjs-interlock';
import { LockTestingModule, passThroughLocks } from 'nestjs-interlock/testing';

const compile = (imports: ModuleMetadata['imports'] = []): Promise<TestingModule> =>
  Test.createTestingModule({ imports }).compile();

describe('duplicate global lock modules', () => {
  it('are rejected as ambiguous', async () => {
    @Module({ imports: [LockModule.forRoot()] })
    class Orders {}
    @Module({ imports: [Orders, LockModule.forRoot({ name: 'a' }), LockModule.forRoot({ ttl: '10s' })] })
    class App {}
    await expect(compile([App])).rejects.toThrow(
      'Two global modules (LockModule and LockModule) provide nestjs-interlock.locks; import one of them, once, or give them different names. To replace the locks of an application in a test, override the provider lockServiceToken(). They are imported by App and Orders.',
    );
    await expect(
      compile([
        LockModule.forRoot({ name: 'a' }),
        LockModule.forRootAsync({ name: 'a', useFactory: () => ({}) }),
      ]),
    ).rejects.toThrow('provide nestjs-interlock.locks:a;');
  });

  it('are rejected when one is a test module', async () => {
    await expect(compile([LockModule.forRoot(), LockTestingModule.passThrough()])).rejects.toThrow(
      /LockModule and LockTestingModule|LockTestingModule and LockModule/,
    );
  });

  it('are not reported for a repeated import, different names, or only one global module', async () => {
    const shared = LockModule.forRoot();
    @Module({ imports: [shared, LockModule.forRoot({ name: 'a' }), LockModule.forRoot({ global: false })] })
    class Feature {}
    const module = await compile([shared, Feature]);
    expect(module.get(LockService, { strict: false })).toBeInstanceOf(LockService);
    await module.close();
  });

  it('are not reported when a test overrides the provider', async () => {
    const locks = passThroughLocks();
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot()] })
      .overrideProvider(lockServiceToken())
      .useValue(locks)
      .compile();
    expect(module.get(LockService)).toBe(locks);
    await module.close();
  });
});
