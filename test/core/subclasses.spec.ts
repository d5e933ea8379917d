import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockService, memory, type GuardOptions, type Lease } from '../../lib/index.js';

const traced = <T>(work: () => T): T => work();

class TenantLocks extends LockService {
  defaultOptions = { ttl: '1m' };

  override acquire(key: string): Promise<Lease> {
    return traced(() => super.acquire(key));
  }

  async runIfFree(key: string, body: () => unknown): Promise<unknown> {
    const options = this.terms({ wait: 0, reentrant: false });
    const result = await this.obtain(key, options);
    return 'verdict' in result ? result.verdict.kind : this.guard(result, options, body);
  }

  protected override terms(options: GuardOptions | undefined) {
    return super.terms({ ...this.defaultOptions, ...options });
  }
}

describe('a subclass of LockService', () => {
  let locks: TenantLocks;

  afterEach(async () => {
    await locks.stop();
    jest.restoreAllMocks();
  });

  it('can build a call from the protected steps', async () => {
    locks = new TenantLocks(memory());
    expect(await locks.runIfFree('a', () => locks.runIfFree('a', () => 'ran'))).toBe('busy');
    expect(await locks.runIfFree('a', () => 'ran')).toBe('ran');
  });

  it('resolves the options of every call', async () => {
    locks = new TenantLocks(memory());
    const leaseMs = (key: string) => locks.once(key, { within: '1m' }, (lease) => lease.expiresInMs);
    expect(await leaseMs('a')).toBeLessThan(60_000);
    locks.defaultOptions.ttl = '1h';
    expect(await leaseMs('b')).toBeGreaterThan(60_000);
  });

  it('releases a lease through its release method, which a test may spy on', async () => {
    locks = new TenantLocks(memory());
    expect(await locks.using('a', (lease) => jest.spyOn(lease, 'release'))).toHaveBeenCalledTimes(1);
  });

  it('is not named in a warning in place of its caller', async () => {
    const warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
    locks = new TenantLocks(memory());
    await (await locks.acquire('order:undefined')).release();
    await (await locks.acquire('seat:undefined')).release();
    const lines = warn.mock.calls
      .flat()
      .join()
      .match(/subclasses\.spec\.ts:\d+/g);
    expect(new Set(lines).size).toBe(2);
  });
});
