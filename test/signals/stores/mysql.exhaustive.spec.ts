import { mysql } from 'nestjs-interlock/mysql';
import { MYSQL_FLAVORS, type MysqlFlavor } from '../../support/servers/mysql-by-url.js';
import { sqlEntries } from '../support/signal-entries.js';
import { describeSignals } from './signals-suite.js';

for (const world of MYSQL_FLAVORS) {
  let server: Awaited<ReturnType<MysqlFlavor['start']>>;

  describeSignals(world.name, {
    open: async () => {
      server = await world.start();
    },
    close: () => server.stop(),
    create: () => mysql(server.url, { connectionLimit: 3 }),
    entries: (prefix) => sqlEntries((text) => server.query(text), prefix),
    processes: () => ({ url: server.url }),
  });
}
