import type { Clock } from '../common/clock.js';
import type { MessageListener, ServerLink } from '../spi/server-link.js';
import { MemorySignalStore } from './stores/memory/memory-signal-store.js';
import { RedisSignalStore } from './stores/redis/redis-signal-store.js';
import type { SignalStore } from './signal-store.js';
import { SqlSignalStore } from './stores/sql/sql-signal-store.js';

export const KINDS = [
  'memory',
  'redis',
  'postgres',
  'mysql',
] as const satisfies readonly ServerLink['kind'][];

type Link = Extract<ServerLink, { readonly kind: (typeof KINDS)[number] }>;

export async function openStore(
  link: Link,
  prefix: string,
  clock: Clock,
  listener: MessageListener,
): Promise<SignalStore> {
  switch (link.kind) {
    case 'memory': {
      const store = new MemorySignalStore(link, prefix, listener);
      return link.intercept?.(store) ?? store;
    }
    case 'redis':
      return new RedisSignalStore(link, prefix, clock, listener);
    case 'postgres':
    case 'mysql':
      return SqlSignalStore.open(link, prefix, clock, listener);
  }
}
