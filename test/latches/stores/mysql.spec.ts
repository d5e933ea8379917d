import { mysql } from 'nestjs-interlock/mysql';
import { MYSQL_WORLDS, type MysqlWorld } from '../../support/servers/mysql-by-url.js';
import { describeLatches } from './latches-suite.js';

for (const world of MYSQL_WORLDS) {
  let server: Awaited<ReturnType<MysqlWorld['start']>>;

  describeLatches(world.name, {
    open: async () => {
      server = await world.start();
    },
    close: () => server.stop(),
    create: () => mysql(server.url, { connectionLimit: 3 }),
    processes: () => ['mysql', server.url],
  });
}
