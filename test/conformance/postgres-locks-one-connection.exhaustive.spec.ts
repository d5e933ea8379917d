import { postgres } from 'nestjs-interlock/postgres';
import { describePostgresLocks } from './postgres-locks-suite.js';

describePostgresLocks('postgres with a pool of one connection', 'postgres-1', (url) =>
  postgres(url, { schema: 'public', max: 1 }),
);
