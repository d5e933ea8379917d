import type { Clock } from '../common/clock.js';
import type { MessageListener, ServerLink } from '../spi/server-link.js';
import { MemorySignals } from './stores/memory/memory-signals.js';
import { RedisSignals } from './stores/redis/redis-signals.js';
import type { SignalServer } from './signal-server.js';
import { SqlSignalStore } from './stores/sql/sql-signal-store.js';

/** The servers that have signals. */
export const KINDS = [
  'memory',
  'redis',
  'postgres',
  'mysql',
] as const satisfies readonly ServerLink['kind'][];

type Link = Extract<ServerLink, { readonly kind: (typeof KINDS)[number] }>;

export async function openServer(
  link: Link,
  prefix: string,
  clock: Clock,
  mail: MessageListener,
): Promise<SignalServer> {
  switch (link.kind) {
    case 'memory': {
      const store = new MemorySignals(link, prefix, mail);
      return link.intercept?.(store) ?? store;
    }
    case 'redis':
      return new RedisSignals(link, prefix, clock, mail);
    case 'postgres':
    case 'mysql':
      return SqlSignalStore.open(link, prefix, clock, mail);
  }
}
