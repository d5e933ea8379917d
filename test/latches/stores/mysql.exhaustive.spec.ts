import { mysql } from 'nestjs-interlock/mysql';
import { MYSQL_FLAVORS, type MysqlFlavor } from '../../support/servers/mysql-by-url.js';
import { describeLatches } from './latches-suite.js';

for (const world of MYSQL_FLAVORS) {
  let server: Awaited<ReturnType<MysqlFlavor['start']>>;

  describeLatches(world.name, {
    open: async () => {
      server = await world.start();
    },
    close: () => server.stop(),
    create: () => mysql(server.url, { connectionLimit: 3 }),
    processes: () => ['mysql', server.url],
  });
}
