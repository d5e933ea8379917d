import { afterEach, describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import {
  LockConfigurationError,
  LockModule,
  LockService,
  lockServiceToken,
  memory,
  type LockBackend,
  type LockModuleOptions,
} from 'nestjs-interlock';
import { LockTestingModule } from 'nestjs-interlock/testing';
import { closeLater } from '../support/apps/http-app.js';
import { changed } from '../support/apps/rig.js';
import { failure } from '../support/failure.js';

afterEach(() => void jest.restoreAllMocks());

function remote(): LockBackend {
  const backend = memory();
  return changed(backend, { traits: { ...backend.traits, name: 'custom', remote: true } });
}

async function start(root: DynamicModule): Promise<TestingModule> {
  return closeLater(await (await Test.createTestingModule({ imports: [root] }).compile()).init());
}

function setEnvironment(name: string | undefined): void {
  jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: name });
}

describe.each<[string, (options: LockModuleOptions) => DynamicModule]>([
  ['forRoot', (options) => LockModule.forRoot(options)],
  ['forRootAsync', (options) => LockModule.forRootAsync({ useFactory: () => options })],
  ['a named service', (options) => LockModule.forRoot({ name: 'billing', ...options })],
])('%s', (_, moduleOf) => {
  it('needs a prefix with a remote backend, and names the one that keeps existing data', async () => {
    const error = await failure(start(moduleOf({ backend: remote(), prefix: undefined })));
    expect(error).toBeInstanceOf(LockConfigurationError);
    expect(String(error)).toMatch(/prefix is required with custom, .* 'interlock' keeps its existing data/);
    await start(moduleOf({ backend: remote(), prefix: 'interlock' }));
  });

  it.each(['production', 'production '])('needs a backend if NODE_ENV is %j', async (name) => {
    setEnvironment(name);
    await expect(start(moduleOf({ backend: undefined, prefix: 'shop' }))).rejects.toThrow(
      /^backend is required when NODE_ENV is production, .* memory\(\)/,
    );
    await start(moduleOf({ backend: memory() }));
  });

  it.each([undefined, 'development', 'test'])('needs neither if NODE_ENV is %j', async (name) => {
    setEnvironment(name);
    await start(moduleOf({}));
  });
});

it('requires the prefix of a service that a script creates', () => {
  expect(() => new LockService(remote())).toThrow('prefix is required');
  expect(() => new LockService(remote(), { prefix: ' ' })).toThrow('prefix is ""');
});

it('requires nothing of a test that replaces the service, even in production', async () => {
  setEnvironment('production');
  await start(LockTestingModule.driven());
  await start(LockTestingModule.passThrough());
  for (const backend of [undefined, remote()]) {
    const builder = Test.createTestingModule({ imports: [LockModule.forRoot({ backend })] });
    builder.overrideProvider(lockServiceToken()).useValue(new LockService(memory()));
    await closeLater(await builder.compile()).init();
  }
});

it('accepts strict: true, and names the options that replace strict: false', async () => {
  await start(LockModule.forRoot({ strict: true }));
  await expect(start(LockModule.forRootAsync({ useFactory: () => ({ strict: false }) }))).rejects.toThrow(
    /^strict: false .* holdUntil: 'return' .* reentrant: true/,
  );
});
