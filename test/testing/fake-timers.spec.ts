import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockService, LockTimeoutError, memory } from 'nestjs-interlock';
import { LockDriver, passThroughLocks } from 'nestjs-interlock/testing';

/** Verifies the statements of docs/guides/testing.md about fake timers. */
describe('while Jest fakes all timers', () => {
  beforeEach(() => void jest.useFakeTimers());
  afterEach(() => void jest.useRealTimers());

  it('pass-through locks are granted', async () => {
    const locks = passThroughLocks();
    expect(await locks.using('k', () => 'done')).toBe('done');
    await locks.stop();
  });

  it("driven locks follow only the driver's clock", async () => {
    const driver = new LockDriver();
    await driver.occupy('k');
    const answer = driver.locks.acquire('k', { wait: '2s' }).catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(60_000);
    expect(driver.locks.gauges.waiting).toBe(1);
    await driver.advance('2s');
    expect(await answer).toBeInstanceOf(LockTimeoutError);
    await driver.locks.stop();
  });

  it('memory locks follow the fake timers for timeouts and renewals', async () => {
    const locks = new LockService(memory());
    const lease = await locks.acquire('k');
    const answer = locks.acquire('k', { wait: '2s' }).catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(2_000);
    expect(await answer).toBeInstanceOf(LockTimeoutError);
    await jest.advanceTimersByTimeAsync(120_000);
    expect(lease.held).toBe(true);
    expect(await lease.release()).toBe(true);
    await locks.stop();
  });

  it('advancing the system time loses held locks', async () => {
    const locks = new LockService(memory());
    const lease = await locks.acquire('k');
    jest.setSystemTime(Date.now() + 3_600_000);
    expect(lease.held).toBe(false);
    expect((await locks.acquire('other')).held).toBe(true);
    await locks.stop();
  });
});
