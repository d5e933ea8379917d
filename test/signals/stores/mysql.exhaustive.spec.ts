import { mysql } from 'nestjs-interlock/mysql';
import { MYSQL_FLAVORS, type MysqlFlavor } from '../../support/servers/mysql-by-url.js';
import { sqlEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';

/** A hundred concurrent statements are slow on a loaded machine. */
const settings = { ttl: '15s', callTimeout: '5s' } as const;

for (const world of MYSQL_FLAVORS) {
  let server: Awaited<ReturnType<MysqlFlavor['start']>>;

  describeSignals(world.name, {
    open: async () => {
      server = await world.start();
    },
    close: () => server.stop(),
    create: () => mysql(server.url, { connectionLimit: 3 }),
    entries: (prefix) => sqlEntries((text) => server.query(text), prefix),
    settings,
    processes: () => ({ url: server.url }),
  });
}
