import type { ServerAccess } from '../core/server-access.js';
import type { TopicEmitter } from './topic-emitter.js';
import { DocumentLatchStore } from './stores/documents/document-latch-store.js';
import { MemoryDocumentStore } from './stores/memory/memory-document-store.js';
import { RedisLatchStore } from './stores/redis/redis-latch-store.js';
import { SqlDocumentStore } from './stores/sql/sql-document-store.js';
import type { LatchStore } from './latch-store.js';

export const KINDS = ['memory', 'redis', 'postgres', 'mysql'] as const;

/** @throws LockConfigurationError if the backend does not support latches */
export async function openStore(server: ServerAccess, topics: TopicEmitter): Promise<LatchStore> {
  const link = await server.link('Latches, barriers and counters', KINDS);
  switch (link.kind) {
    case 'memory': {
      const documents = new MemoryDocumentStore(link, topics);
      return new DocumentLatchStore(link.intercept?.(documents) ?? documents);
    }
    case 'redis':
      return new RedisLatchStore(link, topics);
    case 'postgres':
    case 'mysql':
      return new DocumentLatchStore(await SqlDocumentStore.open(link, server.settings.clock, topics));
  }
}
