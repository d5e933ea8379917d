import { createHash } from 'node:crypto';
import { errorMessage } from '../../../common/errors.js';
import { CONFLICT, retryOnConflict } from '../../../documents/retry-on-conflict.js';
import type { DocumentCollection } from '../../../spi/document-link.js';
import { REPLICA_LOG, type ExchangeResult, type JobStoreContext } from '../../job-log-store.js';
import {
  REPLICA_RETENTION_MS,
  replicaSnapshotOf,
  type AnnouncedReplica,
  type ReplicaEntry,
} from '../../state/replica-state.js';
import { decode, encode } from './compressed-json.js';
import { DocumentCache, type CachedSnapshot } from './document-cache.js';
import { writeTimeout } from './write-timeout.js';

const HEARTBEAT = '.beat';
const ID_LENGTH = 16;

type ReplicaDocument = AnnouncedReplica | Pick<AnnouncedReplica, 'seenMs'>;
type Snapshot = CachedSnapshot<ReplicaDocument>;

/**
 * Presents two documents per replica as the heartbeat log: `<prefix>:<id>` announces its jobs, and `<prefix>:<id>.beat`
 * holds only a timestamp. Heartbeats therefore never conflict, and their size is independent of replicas and jobs.
 */
export class ReplicaDocuments {
  private readonly cache: DocumentCache<ReplicaDocument>;
  /** Numbers the reads, so that the client can discard one that was overtaken. */
  private generation = 0;
  private hasSeenReplicas = false;

  /** @param scope the start of all document names */
  constructor(
    private readonly collection: DocumentCollection,
    private readonly scope: string,
    private readonly context: JobStoreContext,
  ) {
    this.cache = new DocumentCache<ReplicaDocument>(collection, (name, text) =>
      name.endsWith(HEARTBEAT) ? { seenMs: Number(text) || 0 } : (decode(name, text) as AnnouncedReplica),
    );
  }

  async read(): Promise<ExchangeResult> {
    const generation = ++this.generation;
    const snapshot = await this.fetch();
    return this.hasSeenReplicas ? resultOf(snapshot, generation) : { nowMs: snapshot.nowMs, pages: [] };
  }

  append(entry: ReplicaEntry, deadlineMs: number): Promise<ExchangeResult> {
    const { clock } = this.context;
    this.hasSeenReplicas = true;
    const name = this.scope + createHash('sha256').update(entry.replica).digest('hex').slice(0, ID_LENGTH);
    return retryOnConflict(clock, 'send a heartbeat', async () => {
      const generation = ++this.generation;
      const snapshot = await this.fetch();
      const isAnnouncement = entry.type === 'alive' && entry.jobs !== undefined;
      // a late plain heartbeat undoes nothing, and keeps a slow replica from being declared dead
      if (isAnnouncement && clock.now() >= deadlineMs) throw writeTimeout();
      if (!(await this.apply(snapshot, name, entry))) return CONFLICT;
      if (isAnnouncement) await this.deleteDead(snapshot);
      return resultOf(snapshot, generation);
    });
  }

  private async fetch(): Promise<Snapshot> {
    const names = new Set<string>();
    for await (const page of this.collection.list(this.scope)) for (const name of page) names.add(name);
    this.hasSeenReplicas ||= names.size > 0;
    this.cache.retainOnly(names);
    return this.cache.read([...names]);
  }

  private apply(snapshot: Snapshot, name: string, entry: ReplicaEntry): Promise<boolean> {
    if (entry.type === 'gone') return this.delete(snapshot, name);
    const { nowMs: seenMs, documents } = snapshot;
    const { type: _, jobs, ...details } = entry;
    if (!jobs) return this.write(snapshot, name + HEARTBEAT, { seenMs });
    const known = documents.get(name)?.value;
    const { sinceMs = seenMs } = known && 'jobs' in known ? known : entry;
    return this.write(snapshot, name, { ...details, jobs, sinceMs, seenMs });
  }

  /** Runs only with announcements: after a long outage, every replica looks dead to the first that returns. */
  private async deleteDead(snapshot: Snapshot): Promise<void> {
    const names = new Set(
      [...snapshot.documents.keys()].map((name) => name.slice(0, this.scope.length + ID_LENGTH)),
    );
    const dead = [...names].filter(
      (name) => snapshot.nowMs - lastSeenMs(snapshot, name) > REPLICA_RETENTION_MS,
    );
    try {
      await Promise.all(dead.map((name) => this.delete(snapshot, name)));
    } catch (error) {
      this.context.warn(
        `Could not delete the heartbeats of dead replicas; retrying later: ${errorMessage(error)}`,
      );
    }
  }

  /** Deletes the heartbeat first, so that a replica that has just sent another keeps its announcement. */
  private async delete(snapshot: Snapshot, name: string): Promise<boolean> {
    for (const part of [name + HEARTBEAT, name]) {
      const stored = snapshot.documents.get(part);
      if (stored && (await this.collection.compareAndSet(part, stored.version, null)) === undefined)
        return false;
      snapshot.documents.delete(part);
    }
    return true;
  }

  /** Updates the snapshot too. Returns false after a conflict. */
  private async write({ documents }: Snapshot, name: string, value: ReplicaDocument): Promise<boolean> {
    const text = 'jobs' in value ? encode(value) : String(value.seenMs);
    const version = await this.collection.compareAndSet(name, documents.get(name)?.version, text);
    if (version === undefined) return false;
    documents.set(name, { version, value });
    this.cache.set(name, { version, value });
    return true;
  }
}

function lastSeenMs({ documents }: Snapshot, name: string): number {
  return Math.max(...[name, name + HEARTBEAT].map((part) => documents.get(part)?.value.seenMs ?? 0));
}

function resultOf(snapshot: Snapshot, generation: number): ExchangeResult {
  // sorted, so that all replicas order those that joined in the same millisecond alike
  const replicas = [...snapshot.documents]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([name, { value }]) =>
      'jobs' in value ? [{ ...value, seenMs: lastSeenMs(snapshot, name) }] : [],
    );
  const page = { log: REPLICA_LOG, generation, base: replicaSnapshotOf(replicas), tail: '' };
  return { nowMs: snapshot.nowMs, pages: [page] };
}
