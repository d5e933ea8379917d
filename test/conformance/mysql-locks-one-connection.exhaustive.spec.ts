import { mysql } from 'nestjs-interlock/mysql';
import { MARIADB } from '../support/servers/mysql-by-url.js';
import { describeMysqlLocks } from './mysql-locks-suite.js';

describeMysqlLocks(MARIADB, 'mysql with a pool of one connection', 'mysql-1', (url) =>
  mysql(url, { connectionLimit: 1 }),
);
