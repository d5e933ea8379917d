import { expect, test } from '@jest/globals';
import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { post, rollOut, useProgram, useServer } from '../roll-out.js';

const server = useServer(
  () => PostgresServer.start(),
  (url) => postgres(url, { schema: 'public' }),
);
const start = useProgram('transactions/typeorm-app');

test('a lock above a transaction of typeorm-transactional lasts until the commit', async () => {
  await server.it.query('CREATE TABLE account AS SELECT 0 AS balance');
  await rollOut(
    server.locks,
    () => start(server.url),
    ({ url }) => post(`${url}/orders/7/pay`),
  );
  expect(await server.it.query('SELECT balance FROM account')).toEqual([{ balance: 2 }]);
});
