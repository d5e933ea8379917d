import { postgres } from 'nestjs-interlock/postgres';
import { IS_SAMPLED } from '../../support/variants.js';
import { Pgbouncer } from '../../support/servers/pgbouncer.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { sqlEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';

let server: PostgresServer;
let bouncer: Pgbouncer;

const entries = (prefix: string): Promise<string[]> => sqlEntries((text) => server.query(text), prefix);

describeSignals('PostgreSQL', {
  open: async () => {
    server = await PostgresServer.start();
  },
  close: () => server.stop(),
  create: () => postgres(server.url, { schema: 'public', max: 3 }),
  entries,
  processes: () => ({ url: server.url }),
});

// LISTEN is unavailable there, so all clients poll; in CI, ../databases.slow.spec.ts covers polling
if (!IS_SAMPLED)
  describeSignals('PostgreSQL behind a pooler of transactions', {
    open: async () => {
      server = await PostgresServer.start();
      bouncer = await Pgbouncer.start(server, 10);
    },
    close: async () => {
      await bouncer.stop();
      await server.stop();
    },
    create: () => postgres(bouncer.url, { schema: 'public', max: 3 }),
    entries,
    processes: () => ({ url: bouncer.url }),
  });
