import { expect, it, jest } from '@jest/globals';
import { ManualClock } from '../testing/manual-clock.js';
import { DeferredStartup } from './startup.js';

/** A bootstrap that has lasted for a minute, with one deferred start. */
async function longBootstrap(decorator?: string) {
  const [clock, warn, start] = [new ManualClock(), jest.fn(), jest.fn()];
  const startup = new DeferredStartup(clock, warn);
  startup.beginBootstrap();
  startup.afterBootstrap(start, decorator);
  await clock.advance(60_000);
  expect(start).toHaveBeenCalledTimes(1);
  return { startup, warn, start };
}

it('names only the handlers that a long bootstrap has kept waiting', async () => {
  const { warn } = await longBootstrap('@Consumes');
  expect(warn.mock.calls).toEqual([[expect.stringContaining('so @Consumes handlers start now')]]);
});

it('announces no handlers if only other work has waited, such as the ticks of a handoff', async () => {
  expect((await longBootstrap()).warn).not.toHaveBeenCalled();
});

it('names the handlers that start later in that bootstrap once, and none after it', async () => {
  const { startup, warn, start } = await longBootstrap();
  startup.afterBootstrap(start, '@OnSignal');
  startup.afterBootstrap(start, '@OnSignal');
  startup.endBootstrap();
  startup.afterBootstrap(start, '@Consumes');
  expect(start).toHaveBeenCalledTimes(4);
  expect(warn.mock.calls).toEqual([[expect.stringContaining('so @OnSignal handlers start now')]]);
});
