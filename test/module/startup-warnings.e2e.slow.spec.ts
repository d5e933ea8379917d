import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { LockModule, memory, type LockBackend, type LockModuleOptions } from 'nestjs-interlock';

const { pm_id } = process.env;
afterEach(() => {
  jest.restoreAllMocks();
  if (pm_id === undefined) delete process.env['pm_id'];
  else process.env['pm_id'] = pm_id;
});

function remote(): LockBackend {
  const backend = memory();
  return Object.assign(Object.create(backend) as LockBackend, {
    traits: { ...backend.traits, remote: true },
  });
}

async function warningsOf(options: LockModuleOptions): Promise<string[]> {
  const warnings: string[] = [];
  const nothing = (): void => undefined;
  const logger = { log: nothing, error: nothing, warn: (message: string) => void warnings.push(message) };
  const app = await NestFactory.createApplicationContext(LockModule.forRoot({ prefix: 'shop', ...options }), {
    logger,
  });
  await app.close();
  return warnings;
}

describe('application startup', () => {
  it.each(['30.000', '30.0', ' "30.000"\r'])('warns of the ttl %j as of 30', async (ttl) => {
    expect(await warningsOf({ backend: remote(), ttl })).toEqual([
      expect.stringContaining('The ttl of the locks is 30 ms, because numbers are milliseconds'),
    ]);
  });

  it.each(['30000.0', '30.000s'])('does not warn of the ttl %j', async (ttl) => {
    expect(await warningsOf({ backend: remote(), ttl })).toEqual([]);
  });

  it('warns of a ttl that was probably meant in seconds', async () => {
    expect(await warningsOf({ backend: remote(), ttl: 30 })).toEqual([
      expect.stringContaining(
        "The ttl of the locks is 30 ms, because numbers are milliseconds; for seconds write '30s'.",
      ),
    ]);
    expect(await warningsOf({ backend: remote(), ttl: '30s' })).toEqual([]);
  });

  it('does not warn of memory() in production', async () => {
    jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: 'production' });
    expect(await warningsOf({ backend: memory() })).toEqual([]);
  });

  it('warns of process-local locks under PM2', async () => {
    process.env['pm_id'] = '0';
    expect(await warningsOf({})).toEqual([
      expect.stringContaining('this is a process of PM2: other instances do not see them'),
    ]);
    expect(await warningsOf({ backend: remote() })).toEqual([]);
  });
});
