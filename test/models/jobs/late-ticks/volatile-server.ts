/** Makes the memory server behave like a stock Redis: it can return from a snapshot, and names its process in heartbeats. */
import { REPLICA_LOG, type LogAppend } from '../../../../lib/jobs/records/job-log-store.js';
import { MemoryJobLogStore } from '../../../../lib/jobs/records/stores/memory/memory-job-log-store.js';
import type { MemoryLink } from '../../../../lib/spi/server-link.js';
import type { Cluster } from '../cluster.js';

type Logs = Map<string, object>;

function processOf(link: MemoryLink): { id?: number } {
  return link.part('process', () => ({}));
}

const exchange = Reflect.get(MemoryJobLogStore.prototype, 'exchange') as (...args: unknown[]) => unknown;
Reflect.set(
  MemoryJobLogStore.prototype,
  'exchange',
  function (this: { link: MemoryLink }, append: LogAppend | undefined, wanted: unknown) {
    const { id } = processOf(this.link);
    if (id === undefined || append?.log !== REPLICA_LOG) return exchange.call(this, append, wanted);
    const entry = JSON.stringify({ ...JSON.parse(append.entry), server: String(id) });
    return exchange.call(this, { ...append, entry }, wanted);
  },
);

export class VolatileServer {
  private readonly link: MemoryLink;
  private readonly logs: Logs;
  private snapshot: Logs = new Map();

  /** @param isNamed false for a server such as PostgreSQL, whose restarts the heartbeats do not show */
  constructor(
    private readonly cluster: Cluster,
    private readonly isNamed: boolean,
  ) {
    this.link = cluster.server.link();
    this.logs = this.link.part('jobs:1:interlock', (): Logs => new Map());
    this.rename();
  }

  save(): void {
    if (this.logs.size === 0) throw new Error('The job logs were not found.');
    this.snapshot = structuredClone(this.logs);
  }

  /** Loses all locks, and the records since `save`. */
  rollBack(): void {
    (Reflect.get(this.cluster.server, 'locks') as Map<string, unknown>).clear();
    this.logs.clear();
    for (const [name, log] of this.snapshot) this.logs.set(name, log);
    this.rename();
  }

  private rename(): void {
    const process = processOf(this.link);
    if (this.isNamed) process.id = (process.id ?? 0) + 1;
  }
}
