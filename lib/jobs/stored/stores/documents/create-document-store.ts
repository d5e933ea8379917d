import type { Clock } from '../../../../common/time/clock.js';
import type { DocumentLink } from '../../../../spi/document-link.js';
import type { ScheduleStore } from '../../schedule-store.js';
import { IndexedScheduleStore, SCHEDULE_INDEXES } from './indexed-schedule-store.js';
import { ScanningScheduleStore } from './scanning-schedule-store.js';

const COLLECTION = 'schedules-1';

/** Uses the server's indexes if it has any. */
export function createDocumentStore(link: DocumentLink, prefix: string, clock: Clock): ScheduleStore {
  const indexed = link.indexedCollection?.(COLLECTION, SCHEDULE_INDEXES);
  return indexed
    ? new IndexedScheduleStore(indexed, prefix)
    : new ScanningScheduleStore(link.collection(COLLECTION), prefix, clock);
}
