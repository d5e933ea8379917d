import type { LockBackend } from '../../spi/lock-backend.js';
import { QuorumBackend } from './quorum-backend.js';
import { resolveRedlock, type RedlockOptions } from './quorum-settings.js';
import { RedisNodes } from './redis-nodes.js';
import { withWrittenOptions } from '../../spi/written-options.js';

/**
 * Creates a Redlock backend on independent Redis or Valkey primaries, so that the failover of one server
 * cannot lose a lock. Exclusive locks only.
 *
 * @throws LockConfigurationError synchronously, if there are fewer than three nodes or an option is invalid
 *
 * @example
 * LockModule.forRoot({ backend: redlock({ nodes: ['redis://a', 'redis://b', 'redis://c'] }), prefix: 'shop' })
 */
export function redlock(options: RedlockOptions): LockBackend {
  const settings = resolveRedlock(options);
  const isSupplied = settings.nodes.some(({ target }) => 'client' in target);
  const backend = new QuorumBackend(new RedisNodes(settings), isSupplied);
  return withWrittenOptions(backend, { maxTtl: options.maxTtl });
}
