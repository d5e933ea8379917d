import type { ServerLink } from '../spi/server-link.js';

/** The servers that records can be kept on. */
export const JOB_STORE_KINDS = [
  'memory',
  'redis',
  'postgres',
  'mysql',
] as const satisfies readonly ServerLink['kind'][];
