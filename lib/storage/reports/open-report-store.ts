import type { LockBackend } from '../../spi/lock-backend.js';
import type { ReportStore } from '../../spi/report-store.js';
import { DocumentReportStore } from './document-report-store.js';
import { MemoryReportStore } from './memory-report-store.js';
import { RedisReportStore } from './redis/redis-report-store.js';
import { SqlReportStore } from './sql-report-store.js';

/** Returns the report store of a running backend, or undefined if it supports only locks. Sends nothing. */
export function openReportStore(backend: Pick<LockBackend, 'link' | 'reports'>): ReportStore | undefined {
  if (backend.reports) return backend.reports();
  const link = backend.link?.();
  switch (link?.kind) {
    case 'memory': {
      const store = new MemoryReportStore(link);
      return link.intercept?.(store) ?? store;
    }
    case 'redis':
      return new RedisReportStore(link);
    case 'postgres':
    case 'mysql':
      return new SqlReportStore(link);
    case 'documents':
      return new DocumentReportStore(link.collection('reports-1'));
    case undefined:
      return undefined;
  }
}
