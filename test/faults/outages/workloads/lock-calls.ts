import type { LockOptions } from 'nestjs-interlock';
import type { Choices } from '../choices.js';
import type { Features } from '../deployments.js';

const PERMITS = 3;

export type CallOptions = Pick<LockOptions, 'mode' | 'permits' | 'take' | 'renew' | 'localHandoff'> & {
  readonly wait?: number;
  readonly ttl?: number;
  readonly minHold?: number;
};

export interface LockCall {
  readonly method: 'using' | 'tryAcquire';
  readonly keys: readonly string[];
  readonly options: CallOptions;
  readonly holdMs: number;
  /** When the caller's signal aborts the wait. */
  readonly abortMs?: number | undefined;
  /** The TTLs to which the holder extends its lease, spread over its work. */
  readonly extensionsMs?: readonly number[];
}

type Shape = 'one' | 'new' | 'several' | 'read-write' | 'semaphore' | 'hot';

/**
 * Draws calls that start together, so that one cut meets many requests: local waiters for one key, or new keys.
 * @param prefix of the keys that the victim and the rival compete for
 * @param unique a name for new keys. The rival has none, and draws only contended keys with renewed leases.
 */
export function drawCalls(choices: Choices, features: Features, prefix: string, unique?: string): LockCall[] {
  const shape = choices.pick<Shape>([
    'one',
    'one',
    'several',
    ...(unique === undefined ? [] : (['new', 'new', 'new'] as const)),
    ...(features.isRedlock ? [] : (['read-write', 'semaphore'] as const)),
    ...(features.hasHandoff ? (['hot'] as const) : []),
  ]);
  const keys = namesOf(shape, choices).map((name) => `${prefix}/${name}`);
  if (shape === 'hot') {
    const options = { localHandoff: choices.ms(20, 100) };
    const length = choices.integer(3, 6);
    return Array.from({ length }, () => ({ method: 'using', keys, options, holdMs: choices.ms(2, 100) }));
  }
  const call = drawCall(shape, keys, choices, unique !== undefined);
  if (shape === 'new') {
    const length = choices.pick([1, 2, 5]);
    return Array.from({ length }, (_, nth) => ({ ...call, keys: [`${prefix}/${unique}-${nth}`] }));
  }
  return Array.from({ length: call.options.minHold ? 1 : choices.pick([1, 1, 1, 1, 2, 3]) }, () => call);
}

function namesOf(shape: Shape, choices: Choices): string[] {
  if (shape === 'one') return [choices.pick(['a', 'b'])];
  return shape === 'several' ? ['a', choices.pick(['b', 'c'])] : [shape];
}

function drawCall(shape: Shape, keys: readonly string[], choices: Choices, variesTtl: boolean): LockCall {
  const method = choices.pick(['using', 'using', 'using', 'tryAcquire'] as const);
  const sharing = drawSharing(shape, choices);
  const wait = method === 'using' && choices.chance(0.5) ? { wait: choices.pick([10_000, 30_000]) } : {};
  const call = {
    method,
    keys,
    options: { ...sharing, ...wait },
    holdMs: choices.chance(0.03) ? choices.ms(5_000, 25_000) : choices.ms(20, 1_500),
    abortMs: method === 'using' && choices.chance(0.15) ? choices.ms(5, 5_000) : undefined,
  };
  if (!sharing && choices.chance(shape === 'new' ? 0.3 : 0.1)) {
    const minHold = shape === 'new' ? choices.ms(3_000, 15_000) : choices.ms(200, 4_000);
    return { ...call, options: { ...call.options, minHold } };
  }
  if (!variesTtl) return call;
  const expiry = choices.chance(0.15) && { renew: false, ...(choices.chance(0.5) && { ttl: 4_000 }) };
  const options = { ...call.options, ...expiry };
  if (!choices.chance(expiry ? 0.4 : 0.08)) return { ...call, options };
  // A late extension that shortens the lease shows only if the work outlasts that shorter lease.
  const extensionsMs = Array.from({ length: choices.pick([1, 2, 3]) }, () => choices.ms(2_000, 30_000));
  return { ...call, options, extensionsMs, holdMs: choices.ms(500, 12_000) };
}

function drawSharing(shape: Shape, choices: Choices): CallOptions | undefined {
  if (shape === 'semaphore') return { permits: PERMITS, take: choices.pick([1, 1, 2]) };
  return shape === 'read-write' && choices.chance(0.6) ? { mode: 'shared' } : undefined;
}
