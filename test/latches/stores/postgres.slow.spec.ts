import { postgres } from 'nestjs-interlock/postgres';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { describeLatches } from './latches-suite.js';

let server: PostgresServer;

describeLatches('PostgreSQL', {
  open: async () => {
    server = await PostgresServer.start();
  },
  close: () => server.stop(),
  create: () => postgres(server.url, { schema: 'public', max: 3 }),
  processes: () => ['postgres', server.url],
});
