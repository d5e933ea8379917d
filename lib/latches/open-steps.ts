import type { ServerAccess } from '../core/server-access.js';
import type { Bells } from './bells.js';
import { CellSteps } from './stores/documents/cell-steps.js';
import { MemoryCells } from './stores/memory/memory-cells.js';
import { RedisSteps } from './stores/redis/redis-steps.js';
import { SqlDocumentStore } from './stores/sql/sql-document-store.js';
import type { Steps } from './steps.js';

/** The servers that keep latches, barriers and counters. */
export const KINDS = ['memory', 'redis', 'postgres', 'mysql'] as const;

/** @throws LockConfigurationError when the locks are on a server that is not known here */
export async function openSteps(server: ServerAccess, bells: Bells): Promise<Steps> {
  const link = await server.link('Latches, barriers and counters', KINDS);
  switch (link.kind) {
    case 'memory': {
      const cells = new MemoryCells(link, bells);
      return new CellSteps(link.intercept?.(cells) ?? cells);
    }
    case 'redis':
      return new RedisSteps(link, bells);
    case 'postgres':
    case 'mysql':
      return new CellSteps(await SqlDocumentStore.open(link, server.settings.clock, bells));
  }
}
