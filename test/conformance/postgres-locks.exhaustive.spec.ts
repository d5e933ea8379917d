import { postgres } from 'nestjs-interlock/postgres';
import { describePostgresLocks } from './postgres-locks-suite.js';

describePostgresLocks('postgres', 'postgres', (url) => postgres(url, { schema: 'public' }));
