import { expect, test } from '@jest/globals';
import { until } from '../../support/until.js';
import { post, useProgram, useRedis } from '../roll-out.js';

const server = useRedis();
const start = useProgram('graphql/graphql-boundary-app');

test("holdUntil: 'request' covers the interceptors of each GraphQL resolver", async () => {
  const { url } = await start(server.url);
  const query = '{ first: heldAtCommit second: heldAtCommit }';
  expect(await post(`${url}/graphql`, { query })).toEqual({ data: { first: 1, second: 1 } });
  await until(async () => (await server.locks.inspect('order')) === null, 'the lock is released');
});
