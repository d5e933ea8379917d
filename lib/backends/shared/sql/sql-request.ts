/** The requests that an SQL backend sends to its session, and their encoding as statement parameters. */
import type { Claim, HolderId } from '../../../spi/lock-backend.js';
import { letterOf } from './sql-reply.js';

export interface ClaimTerms {
  readonly claim: Claim;
  readonly lockDelayMs: number;
  /** Where the owner receives notifications. */
  readonly channel: string;
}

/** The frequent writes to one lock row. `pass` releases the lease of `from` and then claims. */
export type LockRequest =
  | ({ readonly verb: 'claim' } & ClaimTerms)
  | ({ readonly verb: 'pass'; readonly from: string } & ClaimTerms)
  | { readonly verb: 'release'; readonly claim: Claim; readonly lingerMs: number };

/** An entry of a `batch` request, whose keys are distinct and sorted. */
export interface BatchRow {
  readonly key: string;
  readonly owner: string;
  /** 0 for a release. */
  readonly ttlMs: number;
}

/** An entry of a contended batch: an exclusive claim, or a release. */
export interface ContendedRow extends BatchRow {
  readonly queue: boolean;
  /** As in {@link ClaimTerms}. */
  readonly channel: string;
}

/** The requests for one key that share a transaction. */
export interface KeyBatchRequest {
  readonly key: string;
  /** The owners of shared or semaphore leases. */
  readonly released: readonly string[];
  readonly claims: readonly Omit<ClaimTerms, 'lockDelayMs'>[];
  readonly lockDelayMs: number;
}

/** Returns the terms of the claims as columns, in the order of the routine `batch_key`. */
export function claimColumns({ claims }: KeyBatchRequest): (string | number)[][] {
  return [
    claims.map(({ claim }) => claim.owner),
    claims.map(({ claim }) => letterOf(claim)),
    ...(['take', 'of', 'ttlMs', 'queue'] as const).map((name) =>
      claims.map(({ claim }) => Number(claim[name])),
    ),
    claims.map(({ channel }) => channel),
  ];
}

/** One atomic operation. Most verbs are the names of stored routines: `stay` is a heartbeat and `turn` a poll. */
export type SqlRequest =
  | LockRequest
  | { readonly verb: 'batch'; readonly rows: readonly BatchRow[]; readonly lockDelayMs: number }
  | { readonly verb: 'abandon'; readonly claim: Claim; readonly tombstoneMs: number }
  | { readonly verb: 'reserve'; readonly claim: Claim; readonly count: number }
  | { readonly verb: 'renew' | 'turn'; readonly claims: readonly Claim[] }
  | { readonly verb: 'stay'; readonly claims: readonly Claim[]; readonly longerMs: number }
  | { readonly verb: 'keys' | 'list'; readonly key: string; readonly lastKey: string; readonly limit: number }
  | { readonly verb: 'inspect'; readonly keys: readonly string[] }
  | { readonly verb: 'evict'; readonly key: string; readonly only?: HolderId | undefined }
  | { readonly verb: 'sweep'; readonly after: string; readonly limit: number };

export type SqlVerb = SqlRequest['verb'];
export type SqlRoutine = Exclude<SqlVerb, 'batch' | 'keys' | 'list' | 'inspect' | 'reserve'>;
export type SqlValue = string | number | boolean | readonly (string | number)[];

const BATCH_COLUMNS = ['key', 'owner', 'ttlMs'] as const;

const LABELS: Partial<Record<SqlVerb, string>> = {
  batch: 'acquire or release',
  claim: 'acquire',
  keys: 'list',
  pass: 'hand off',
  reserve: 'reserve fencing tokens for',
  stay: 'refresh the wait queue entry for',
  turn: 'poll',
};

export function isLockRequest(request: SqlRequest): request is LockRequest {
  return request.verb === 'claim' || request.verb === 'pass' || request.verb === 'release';
}

/** Describes the request in error messages, as in "release lock:a". */
export function describeRequest(request: SqlRequest): string {
  return `${LABELS[request.verb] ?? request.verb} ${subjectOf(request)}`;
}

function subjectOf(request: SqlRequest): string {
  if ('claim' in request) return request.claim.key;
  if ('key' in request) return request.key;
  if ('rows' in request) return `${request.rows.length} locks`;
  if ('keys' in request) return `${request.keys.length} locks`;
  if (request.verb === 'sweep') return 'unused locks';
  const [first, second] = request.claims;
  return first && !second ? first.key : `${request.claims.length} locks`;
}

/** Returns the parameters in the order of the stored routines, which is the same on all databases. */
export function parametersOf(request: SqlRequest): SqlValue[] {
  switch (request.verb) {
    case 'claim':
      return claimParameters(request);
    case 'pass':
      return [request.from, ...claimParameters(request)];
    case 'release':
      return [request.claim.key, request.claim.owner, request.lingerMs];
    case 'batch':
      return [...BATCH_COLUMNS.map((name) => request.rows.map((row) => row[name])), request.lockDelayMs];
    case 'abandon':
      return [request.claim.key, request.claim.owner, request.tombstoneMs];
    case 'reserve':
      return [request.claim.key, request.claim.owner, request.count];
    case 'renew':
      return [...keysAndOwners(request.claims), request.claims.map(({ ttlMs }) => ttlMs)];
    case 'stay':
      return [...keysAndOwners(request.claims), request.longerMs];
    case 'turn':
      return keysAndOwners(request.claims);
    case 'keys':
    case 'list':
      return [request.key, request.lastKey, request.limit];
    case 'inspect':
      return [request.keys];
    case 'evict':
      return [request.key];
    case 'sweep':
      return [request.after, request.limit];
  }
}

function claimParameters({ claim, lockDelayMs, channel }: ClaimTerms): SqlValue[] {
  const { key, owner, take, of, ttlMs, queue } = claim;
  return [key, owner, letterOf(claim), take, of, ttlMs, lockDelayMs, queue, channel];
}

function keysAndOwners(claims: readonly Claim[]): SqlValue[] {
  return [claims.map(({ key }) => key), claims.map(({ owner }) => owner)];
}
