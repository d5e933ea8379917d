import type { ServerLink } from '../../../spi/server-link.js';
import type { JobStoreContext } from '../../records/job-log-store.js';
import type { ScheduleStore } from '../schedule-store.js';
import { IndexedScheduleStore, SCHEDULE_INDEXES } from './documents/indexed-schedule-store.js';
import { ScanningScheduleStore } from './documents/scanning-schedule-store.js';
import { MemoryScheduleStore } from './memory/memory-schedule-store.js';
import { RedisScheduleStore } from './redis/redis-schedule-store.js';
import { SqlScheduleStore } from './sql/sql-schedule-store.js';

const COLLECTION = 'schedules-1';

/** Creates the store of the stored jobs for a lock server and key prefix. */
export async function createScheduleStore(
  link: ServerLink,
  prefix: string,
  context: JobStoreContext,
): Promise<ScheduleStore> {
  switch (link.kind) {
    case 'memory': {
      const store = new MemoryScheduleStore(link, prefix);
      return link.intercept?.(store) ?? store;
    }
    case 'redis':
      return new RedisScheduleStore(link, prefix);
    case 'postgres':
    case 'mysql':
      return new SqlScheduleStore(link, prefix);
    case 'documents': {
      const indexed = link.indexedCollection?.(COLLECTION, SCHEDULE_INDEXES);
      if (indexed) return new IndexedScheduleStore(indexed, prefix);
      return new ScanningScheduleStore(link.collection(COLLECTION), prefix, context.clock);
    }
  }
}
