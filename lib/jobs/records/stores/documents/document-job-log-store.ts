import { chunksOf } from '../../../../common/collections/chunks.js';
import type { DocumentLink } from '../../../../spi/document-link.js';
import {
  REPLICA_LOG,
  type ExchangeResult,
  type JobLogStore,
  type JobStoreContext,
  type LogAppend,
  type LogPosition,
} from '../../job-log-store.js';
import type { ReplicaEntry } from '../../state/replica-state.js';
import { LogDocuments } from './log-documents.js';
import { ReplicaDocuments } from './replica-documents.js';

const MAX_LOGS_PER_READ = 200;

/** Stores job logs as versioned documents, on MongoDB, ZooKeeper or etcd. An exchange is atomic for each log. */
export class DocumentJobLogStore implements JobLogStore {
  private readonly logs: LogDocuments;
  private readonly replicas: ReplicaDocuments;

  constructor(
    link: DocumentLink,
    prefix: string,
    private readonly context: JobStoreContext,
  ) {
    const scope = `${prefix}:`;
    this.logs = new LogDocuments(link.collection('jobs-1'), scope, context);
    this.replicas = new ReplicaDocuments(link.collection('replicas-1'), scope, context);
  }

  async exchange(
    append: LogAppend | undefined,
    wanted: readonly LogPosition[] | 'all',
  ): Promise<ExchangeResult> {
    const deadlineMs = this.context.clock.now() + this.context.callTimeoutMs;
    const all = await this.resolve(wanted);
    const positions = all.filter(({ log }) => log !== REPLICA_LOG);
    const isHeartbeat = append?.log === REPLICA_LOG;
    const logs = await (append && !isHeartbeat
      ? this.logs.append(append, positions, deadlineMs)
      : this.logs.read(positions));
    if (!isHeartbeat && positions.length === all.length) return logs;
    // read last, so that the instance of a run that has just started is included
    const { nowMs, pages } = await (isHeartbeat
      ? this.replicas.append(JSON.parse(append.entry) as ReplicaEntry, deadlineMs)
      : this.replicas.read());
    return { nowMs, pages: [...logs.pages, ...pages] };
  }

  delete(position: LogPosition): Promise<void> {
    return this.logs.delete(position);
  }

  async split(wanted: readonly LogPosition[] | 'all'): Promise<LogPosition[][]> {
    return chunksOf(await this.resolve(wanted), MAX_LOGS_PER_READ);
  }

  close(): Promise<void> {
    return this.logs.close();
  }

  private async resolve(wanted: readonly LogPosition[] | 'all'): Promise<readonly LogPosition[]> {
    if (wanted !== 'all') return wanted;
    return [...(await this.logs.list()), REPLICA_LOG].map((log) => ({ log, generation: -1, length: 0 }));
  }
}
