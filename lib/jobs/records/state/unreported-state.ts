/** The state of a log of failures that an instance has yet to report or count. */
import { asciiJson } from '../job-log-store.js';
import type { StoredRun } from './job-data.js';

/** The total length of the waiting failures. The log refuses further ones, and their writers log them instead. */
const MAX_LENGTH = 500_000;
/** A claim is kept so that a second writer, or a resent request, cannot add its failure again. */
const CLAIM_RETENTION_MS = 300_000;
const MAX_CLAIMS = 1_000;

/** A failed attempt with everything that its report needs, because its job may be gone. */
export interface UnreportedFailure {
  readonly job: string;
  readonly run: StoredRun;
  readonly stack?: string | undefined;
  /** Set for a stored job, whose `data` is JSON. */
  readonly stored?: { readonly handler: string; readonly data?: string | undefined };
}

/** A JSON entry, format 1. */
export type UnreportedEntry =
  | { readonly type: 'failure'; readonly failure: UnreportedFailure }
  /** The first instance to claim a failure reports it. */
  | { readonly type: 'claim'; readonly keys: readonly string[]; readonly by: string };

interface UnreportedData {
  waiting: (UnreportedFailure & { readonly atMs: number })[];
  claims: { readonly key: string; readonly by: string; readonly atMs: number }[];
}

export class UnreportedState {
  private readonly data: UnreportedData;

  constructor(snapshot: string | undefined) {
    this.data = { waiting: [], claims: [], ...(JSON.parse(snapshot ?? '{}') as Partial<UnreportedData>) };
  }

  get snapshot(): string {
    return asciiJson(this.data);
  }

  get waiting(): Readonly<UnreportedData['waiting']> {
    return this.data.waiting;
  }

  /** Whether the failure is waiting or has been claimed. */
  has(key: string): boolean {
    return this.claimantOf(key) !== undefined || this.waiting.some((one) => failureKey(one) === key);
  }

  claimantOf(key: string): string | undefined {
    return this.data.claims.find((claim) => claim.key === key)?.by;
  }

  apply(atMs: number, entry: UnreportedEntry): void {
    const { data } = this;
    if (entry.type === 'failure' && !this.has(failureKey(entry.failure))) {
      const waiting = [...data.waiting, { ...entry.failure, atMs }];
      if (asciiJson(waiting).length <= MAX_LENGTH) data.waiting = waiting;
    }
    if (entry.type !== 'claim') return;
    const keys = data.waiting.map(failureKey).filter((key) => entry.keys.includes(key));
    const recent = data.claims.filter((claim) => atMs - claim.atMs < CLAIM_RETENTION_MS);
    data.waiting = data.waiting.filter((one) => !keys.includes(failureKey(one)));
    data.claims = [...recent, ...keys.map((key) => ({ key, by: entry.by, atMs }))].slice(-MAX_CLAIMS);
  }
}

/** A stored job that is removed and created again can reuse the id of a run. */
export function failureKey({ run, stored }: UnreportedFailure): string {
  return stored ? `${run.id} ${run.beganMs}` : run.id;
}
