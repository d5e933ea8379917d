import { CombinedSignal } from '../common/abort.js';
import { pause, settledWithin } from '../common/timeouts.js';
import { RootClock } from '../common/root-clock.js';
import type { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../nest/invocation/runner-of.js';
import type { QueueService } from '../queues/queue.service.js';
import type { Clock } from '../common/clock.js';
import { errorMessage } from '../common/errors.js';
import type { LockHealth } from '../core/health/health-checker.js';
import { GroupSight } from './group-sight.js';
import { JobSight } from './job-sight.js';
import { KeyIndex } from './key-index.js';
import { LockPages } from './lock-pages.js';
import { QueueSight } from './queue-sight.js';
import { Sight } from './sight.js';
import type { ConsoleState, ServerRow } from './state.js';
import { cut } from './text.js';

/** What everybody sees who looks; what one of them may do is added for each. */
export type Picture = Omit<ConsoleState, 'write' | 'title'>;

const SHORTEST_PAUSE_MS = 2_000;
/** For each command that a look took. */
const PAUSE_PER_COMMAND_MS = 100;
/** Nobody has looked for so long: nothing is read any more. */
const IDLE_MS = 10_000;
const HEALTH_MS = 5_000;
/** Nobody waits longer for the first count of the locks. */
const LONGEST_FIRST_MS = 1_500;

/**
 * One picture of everything on the server of the locks, for all who look at it, and only while somebody does. How often it is
 * made goes by what it costs.
 */
export class Lookout {
  readonly jobs: JobSight;
  readonly pages: LockPages;
  private readonly clock: Clock;
  private readonly index: KeyIndex;
  private readonly groups: GroupSight;
  private readonly queueSight: QueueSight;
  private readonly sights: Readonly<Record<'locks' | 'queueNames' | 'jobs' | 'groups' | 'queues', Sight>>;
  private health: LockHealth | undefined;
  private currentAtMs: number | undefined;
  private picture: Picture | undefined;
  private readonly listeners = new Set<(picture: Picture) => void>();
  private readonly closing = new AbortController();
  private hurrying = new AbortController();
  private askedAtMs = -Infinity;
  private first: Promise<number> | undefined;
  private looking: Promise<void> | undefined;
  private searching: Promise<void> | undefined;
  private counting: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly locks: LockService,
    queues: QueueService,
  ) {
    const { clock: given, server } = runnerOf(locks);
    const clock = new RootClock(given);
    this.clock = clock;
    this.index = new KeyIndex(locks.onServer, clock);
    this.jobs = new JobSight(server);
    this.groups = new GroupSight(locks.onServer, this.index, clock);
    this.queueSight = new QueueSight(server, queues, clock);
    this.pages = new LockPages(locks.onServer, this.index, clock, this, this.groups);
    const sight = (): Sight => new Sight(clock);
    this.sights = {
      locks: sight(),
      queueNames: sight(),
      jobs: sight(),
      groups: sight(),
      queues: sight(),
    };
  }

  /** By the server's clock, where it tells its time. */
  get nowMs(): number {
    const { ledger } = this.jobs;
    return Math.round(ledger.hasHeard ? ledger.nowMs : Date.now());
  }

  /** The picture of now, or of a moment ago. */
  async look(): Promise<Picture> {
    await this.wake();
    return this.picture ?? this.draw();
  }

  /** Calls `see` with each new picture until the returned function is called. */
  watch(see: (picture: Picture) => void): () => void {
    this.listeners.add(see);
    void this.wake();
    return () => void this.listeners.delete(see);
  }

  /** Something was changed from here: it is looked at soon. */
  hurry(): void {
    this.pages.forget();
    this.hurrying.abort();
  }

  async close(): Promise<void> {
    this.closing.abort();
    this.listeners.clear();
    await this.looking;
  }

  /** Resolves when everything has been looked at once since nobody looked. */
  private async wake(): Promise<void> {
    this.askedAtMs = this.clock.now();
    if (this.closing.signal.aborted) return;
    this.looking ??= this.live().finally(() => {
      this.looking = undefined;
      this.first = undefined;
      // somebody came at the very end
      if (this.isWanted) void this.wake();
    });
    await this.first;
  }

  private get isWanted(): boolean {
    const isAsked = this.clock.now() - this.askedAtMs < IDLE_MS;
    return !this.closing.signal.aborted && (this.listeners.size > 0 || isAsked);
  }

  private async live(): Promise<void> {
    const { signal } = this.closing;
    void this.search();
    const first = settledWithin(this.clock, LONGEST_FIRST_MS, this.counting).then(() => this.lookOnce());
    this.first = first;
    let commands = await first;
    while (this.isWanted) {
      const either = new CombinedSignal([signal, this.hurrying.signal]);
      await pause(this.clock, Math.max(SHORTEST_PAUSE_MS, commands * PAUSE_PER_COMMAND_MS), either.signal);
      either.end();
      if (this.hurrying.signal.aborted) this.hurrying = new AbortController();
      if (!this.isWanted) break;
      void this.search();
      commands = await this.lookOnce();
    }
    await this.searching;
  }

  /** Looks through the whole server for what there is, one after the other, in the background. */
  private search(): Promise<void> {
    const searchAll = async (): Promise<void> => {
      const { signal } = this.closing;
      const { index, queueSight, sights } = this;
      if (index.isDue) this.counting = sights.locks.refresh(() => index.refresh(signal).then(() => 0));
      await this.counting;
      if (queueSight.isDue) await sights.queueNames.refresh(() => queueSight.refresh(signal).then(() => 0));
    };
    return (this.searching ??= searchAll().finally(() => (this.searching = undefined)));
  }

  /** Never rejects: whatever goes wrong is something to be shown. */
  private async lookOnce(): Promise<number> {
    try {
      return await this.lookNow();
    } catch (error) {
      const before = this.picture ?? { servers: [], locks: this.index.counts };
      this.show({ ...before, atMs: this.nowMs, stale: this.staleness, problems: [cut(errorMessage(error))] });
      return 0;
    }
  }

  private show(picture: Picture): void {
    this.picture = picture;
    for (const see of this.listeners) see(picture);
  }

  private async lookNow(): Promise<number> {
    const { sights, jobs, groups, queueSight } = this;
    const [health, ...commands] = await Promise.all([
      this.locks.health({ maxAge: HEALTH_MS }),
      sights.jobs.refresh(() => jobs.look()),
      sights.groups.refresh(() => groups.look()),
      sights.queues.refresh(() => queueSight.look()),
    ]);
    if (this.health?.status === 'down' && health.status !== 'down')
      for (const sight of Object.values(sights)) sight.retryNow();
    this.health = health;
    if (!this.isStale) this.currentAtMs = this.nowMs;
    this.show(this.draw());
    return commands.reduce((sum, count) => sum + count, 0);
  }

  private get isStale(): boolean {
    return this.health?.status === 'down' || Object.values(this.sights).some(({ isStale }) => isStale);
  }

  private get staleness(): NonNullable<Picture['stale']> {
    return this.currentAtMs === undefined ? {} : { sinceMs: this.currentAtMs };
  }

  private draw(): Picture {
    const { nowMs, health, sights, index, queueSight } = this;
    const problems = [
      health?.status === 'up' ? undefined : health?.error,
      ...Object.values(sights).map(({ problem }) => problem),
      index.problem,
      queueSight.problem,
    ];
    return {
      atMs: nowMs,
      servers: (health?.nodes ?? []).map(serverOf),
      ...this.jobs.rows(this.groups.replicas, nowMs),
      ...this.groups.rows(nowMs),
      ...queueSight.rows(nowMs),
      locks: index.counts,
      ...(this.isStale && { stale: this.staleness }),
      problems: [...new Set(problems.filter((problem) => problem !== undefined))].map((text) => cut(text)),
    };
  }
}

function serverOf({
  node,
  role,
  state,
  latencyMs,
  connections,
  version,
  error,
}: LockHealth['nodes'][number]): ServerRow {
  return {
    node: cut(node),
    role,
    isUp: state === 'up',
    ...(latencyMs !== undefined && { latencyMs: Math.round(latencyMs * 10) / 10 }),
    ...(connections !== undefined && { connections }),
    ...(version !== undefined && { version }),
    ...(error !== undefined && { error: cut(error) }),
  };
}
