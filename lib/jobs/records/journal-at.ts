import type { ServerLink } from '../../spi/server-link.js';
import type { Journal } from './journal.js';
import { MemoryJournal } from '../stores/memory/memory-journal.js';
import { RedisJournal } from '../stores/redis/redis-journal.js';
import { SqlJobLogStore } from '../stores/sql/sql-job-log-store.js';

/** The records beside the locks of that prefix. */
export function journalAt(link: ServerLink, prefix: string): Journal {
  switch (link.kind) {
    case 'memory': {
      const journal = new MemoryJournal(link, prefix);
      return link.intercept?.(journal) ?? journal;
    }
    case 'redis':
      return new RedisJournal(link, prefix);
    case 'postgres':
    case 'mysql':
      return new SqlJobLogStore(link, prefix);
  }
}
