import { BackendError } from '../../../spi/backend-error.js';
import { REMEDIES, type RemedyCode } from '../../shared/connection/remedies.js';

export type RedisMode = 'standalone' | 'cluster';

/** What the server says of itself. */
export interface RedisServerInfo {
  readonly version: string;
  /** `primary` or `replica`. */
  readonly role: string;
  /** `standalone`, `cluster` or `sentinel`. */
  readonly mode: string;
  /** It is reading its data from disk, and refuses everything else meanwhile. */
  readonly loading: boolean;
  /** Locks that may be evicted for want of memory; undefined when none is. */
  readonly evictionPolicy: string | undefined;
  /** Whether it takes no writes without its replicas, as far as it is asked to. */
  readonly needsReplicas: boolean;
}

/** `SET … GET` came with it. */
const OLDEST = [6, 2, 0] as const;
/** From then on min-replicas-to-write is for scripts as well. */
const HOLDS_SCRIPTS_BACK = [6, 2, 7] as const;

const SLOTS = 16_384;

const ROLES = new Map([
  ['master', 'primary'],
  ['slave', 'replica'],
]);

export function parseInfo(text: string): RedisServerInfo {
  const facts = factsIn(text);
  const policy = facts.get('maxmemory_policy');
  const evicts = policy !== undefined && policy !== 'noeviction' && facts.get('maxmemory') !== '0';
  return {
    version: facts.get('valkey_version') ?? facts.get('redis_version') ?? '',
    role: ROLES.get(facts.get('role') ?? '') ?? 'unknown',
    // the latter on Valkey, from 8 on
    mode: facts.get('redis_mode') ?? facts.get('server_mode') ?? 'standalone',
    loading: facts.get('loading') === '1',
    evictionPolicy: evicts ? policy : undefined,
    // it is only there with that setting
    needsReplicas: facts.has('min_slaves_good_slaves'),
  };
}

/** Lines of `name:value`. */
function factsIn(text: string): ReadonlyMap<string, string> {
  return new Map(
    text.split('\r\n').map((line) => {
      const colon = line.indexOf(':');
      return [line.slice(0, colon), line.slice(colon + 1)] as const;
    }),
  );
}

function isBefore(version: string, since: readonly number[]): boolean {
  const parts = version.split('.').map(Number);
  const at = since.findIndex((part, nth) => part !== (parts[nth] ?? 0));
  return at >= 0 && (parts[at] ?? 0) < (since[at] ?? 0);
}

/**
 * Rejects, in a sentence, a server that cannot keep locks, or is not what was expected behind the address; `unknown` when it
 * may be able to in a moment.
 */
export function assertUsable(info: RedisServerInfo, address: string, expected: RedisMode): void {
  const refuse = (why: string, certainty: 'denied' | 'unknown' = 'denied', code?: RemedyCode): never => {
    throw new BackendError(`Redis at ${address} cannot be used: ${why}.`, certainty, { code });
  };
  if (info.mode === 'sentinel')
    refuse(`it is a Sentinel; ${REMEDIES.REDIS_IS_SENTINEL}`, 'denied', 'REDIS_IS_SENTINEL');
  if (info.mode === 'cluster' && expected === 'standalone')
    refuse(`it is a cluster node; ${REMEDIES.REDIS_IS_CLUSTER}`, 'denied', 'REDIS_IS_CLUSTER');
  if (isBefore(info.version, OLDEST)) refuse(`its version is ${info.version}, but 6.2 or newer is required`);
  // it may be about to be promoted
  if (info.role === 'replica') refuse('it is a read-only replica: connect to the primary', 'unknown');
}

/** Rejects, in a sentence, a cluster that leaves locks without a server. */
export function assertCovered(clusterInfo: string, address: string): void {
  const facts = factsIn(clusterInfo);
  const served = Number(facts.get('cluster_slots_assigned')) - Number(facts.get('cluster_slots_fail'));
  const refuse = (why: string): never => {
    throw new BackendError(`The Redis cluster at ${address} cannot be used: ${why}.`, 'denied');
  };
  if (served < SLOTS)
    refuse(
      `only ${served} of its ${SLOTS} slots are served, and a lock can be in any of them; repair it (redis-cli --cluster fix)`,
    );
  if (facts.get('cluster_state') !== 'ok') refuse('it is down (cluster_state is not ok)');
}

/** What had better be known of a server that keeps locks all the same. */
export function warningsOf(info: RedisServerInfo, address: string): Error[] {
  const { version, evictionPolicy, needsReplicas } = info;
  const warnings: string[] = [];
  if (evictionPolicy !== undefined)
    warnings.push(
      `Redis at ${address} may evict locks when its memory is full (maxmemory-policy ${evictionPolicy}); ` +
        'an evicted lock can be granted to a second holder. Use noeviction, or a dedicated server for locks.',
    );
  if (needsReplicas && isBefore(version, HOLDS_SCRIPTS_BACK))
    warnings.push(
      `Redis at ${address} grants locks even without its replicas: min-replicas-to-write applies to scripts only from version 6.2.7, and the server runs ${version}. Upgrade it.`,
    );
  return warnings.map((warning) => new Error(warning));
}
