import { expect, it } from '@jest/globals';
import { Code, ZookeeperRefusal } from './client/zookeeper-failure.js';
import { stepFailed } from './zookeeper-error.js';

it('a step in a session that has expired says why it did, and what went with it', () => {
  const where = { servers: 'ZooKeeper at zk1:2181', folder: '/app' };
  expect(stepFailed(where, 'acquire "app:a"', new ZookeeperRefusal(Code.sessionExpired))).toMatchObject({
    certainty: 'denied',
    message: expect.stringMatching(
      /^ZooKeeper at zk1:2181 did not acquire "app:a": .*expired.* within the session timeout, .* lost its locks and wait queue entries\.$/,
    ),
  });
});
