import type { LockBackend, LockService } from 'nestjs-interlock';
import { commandsSent } from '../meters/command-count.js';
import { median } from '../meters/stats.js';
import { serverUrl } from './instances.js';

export interface OnceTerms {
  readonly server: 'redis' | 'postgres';
  readonly kind: 'first call' | 'duplicate';
  /** Unique to the sample. */
  readonly prefix: string;
  readonly keys: number;
  /** Used before the worker's first sample. */
  readonly warmUpKeys: number;
}

interface OnceCost {
  readonly medianUs: number;
  /** The mean CPU time of this process per call. */
  readonly cpuUs: number;
  /** The requests of all calls. */
  readonly calls: number;
}

/** A worker uses one server for its whole life. */
let service: LockService | undefined;

/** Measures one kind of `once` call, on each key in turn. */
export async function callOncePerKey(terms: OnceTerms): Promise<OnceCost> {
  const locks = (service ??= await openWarm(terms));
  if (terms.kind === 'duplicate') await callEach(locks, { ...terms, kind: 'first call' });
  return callEach(locks, terms);
}

async function openWarm(terms: OnceTerms): Promise<LockService> {
  // Printing the debug line of each duplicate would be measured too.
  (await import('@nestjs/common')).Logger.overrideLogger(['error', 'warn']);
  const interlock = await import('nestjs-interlock');
  const locks = new interlock.LockService(await backendOf(terms), { prefix: 'interlock' });
  await locks.start();
  for (const kind of ['first call', 'duplicate'] as const)
    await callEach(locks, { ...terms, kind, prefix: `${terms.prefix}:warm-up`, keys: terms.warmUpKeys });
  return locks;
}

/** Loads the library on demand, because other tasks measure a process that has not loaded it. */
async function backendOf({ server }: OnceTerms): Promise<LockBackend> {
  if (server === 'redis') return (await import('nestjs-interlock/redis')).redis(serverUrl());
  await import('../libraries/postgres/count.js');
  return (await import('nestjs-interlock/postgres')).postgres(serverUrl(), { schema: 'public' });
}

async function callEach(locks: LockService, { kind, prefix, keys }: OnceTerms): Promise<OnceCost> {
  const timesUs: number[] = [];
  const callsBefore = commandsSent();
  const cpuBefore = process.cpuUsage();
  for (let nth = 0; nth < keys; nth++) {
    const startedAtMs = performance.now();
    const result = await locks.once(`${prefix}:${nth}`, { within: '1m' }, async () => 'first call');
    timesUs.push(1000 * (performance.now() - startedAtMs));
    if ((result ?? 'duplicate') !== kind) throw new Error(`The call for ${prefix}:${nth} was not a ${kind}.`);
  }
  const { user, system } = process.cpuUsage(cpuBefore);
  return { medianUs: median(timesUs), cpuUs: (user + system) / keys, calls: commandsSent() - callsBefore };
}
