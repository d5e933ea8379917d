import { test } from '@jest/globals';
import type { Outcome } from '../replica.js';
import { post, rollOut, useProgram, useRedis } from '../roll-out.js';

const server = useRedis();
const start = useProgram('graphql/graphql-app');

test('locked GraphQL resolvers on Fastify survive a rolling deployment', async () => {
  const query = 'mutation { pay(id: "7") { order held fence } }';
  await rollOut(
    server.locks,
    () => start(server.url),
    async ({ url }) => (await post<{ data: { pay: Outcome } }>(`${url}/graphql`, { query })).data.pay,
  );
});
