import { expect, it, jest } from '@jest/globals';

it("waits with a scheduler that is a plain object, as Bun's is", async () => {
  const wait = jest.fn((_ms: number, _options: object) => Promise.resolve());
  jest.resetModules();
  jest.unstable_mockModule('node:timers/promises', () => ({ scheduler: { wait } }));
  const { realDelay } = await import('./native-scheduling.js');

  await realDelay(5, { ref: false });

  expect(wait.mock.calls).toEqual([[5, { ref: false }]]);
});
