import { expect, it } from '@jest/globals';
import { BackendError } from '../../lib/spi/backend-error.js';
import { changed, setUp } from '../support/apps/rig.js';

it('names the cause of the previous attempt when startup times out during a retry', async () => {
  let attempts = 0;
  const start = (): Promise<void> =>
    ++attempts === 1
      ? Promise.reject(new BackendError('The address refuses connections.', 'unknown'))
      : new Promise(() => {});
  const rig = setUp({ startTimeout: 1_000, between: (backend) => changed(backend, { start }) });
  expect(await rig.failure(2_000, rig.locks.start())).toMatchObject({
    message: expect.stringMatching(/within 1000 ms\. The previous attempt failed: The address refuses/),
  });
});
