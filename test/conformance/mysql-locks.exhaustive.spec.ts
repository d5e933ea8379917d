import { mysql } from 'nestjs-interlock/mysql';
import { MYSQL_FLAVORS } from '../support/servers/mysql-by-url.js';
import { describeMysqlLocks } from './mysql-locks-suite.js';

for (const flavor of MYSQL_FLAVORS) describeMysqlLocks(flavor, 'mysql', 'mysql', (url) => mysql(url));
