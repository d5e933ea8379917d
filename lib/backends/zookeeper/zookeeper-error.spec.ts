import { expect, it } from '@jest/globals';
import { Code, ZookeeperRejection } from './client/zookeeper-failure.js';
import { toBackendError } from './zookeeper-error.js';

it('explains the cause and the consequence of a session expiry', () => {
  const where = { servers: 'ZooKeeper at zk1:2181', folder: '/app' };
  expect(toBackendError(where, 'acquire "app:a"', new ZookeeperRejection(Code.sessionExpired))).toMatchObject(
    {
      certainty: 'denied',
      message: expect.stringMatching(
        /^ZooKeeper at zk1:2181 did not acquire "app:a": .*expired.* within the session timeout, .* lost its locks and wait queue entries\.$/,
      ),
    },
  );
});
