/**
 * Kills or pauses the primary, or restarts a single server. Every tick, message and latch count must arrive once, no
 * running work may be aborted, and the leader and shard owners must stay.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import type { INestApplicationContext } from '@nestjs/common';
import { currentLease, JobService, LockService, LockUnavailableError, ShardService } from 'nestjs-interlock';
import { BarrierService, CounterService, LatchService } from 'nestjs-interlock/latches';
import { QueueService } from 'nestjs-interlock/queues';
import { SignalService } from 'nestjs-interlock/signals';
import { timingFailure } from '../../../../lib/testing/contract/overload-detector.js';
import { until, untilReady } from '../../../support/until.js';
import { variants } from '../../../support/variants.js';
import { DEPLOYMENTS, type Deployment } from './deployments.js';
import {
  Journal,
  persist,
  scheduleStoredTicks,
  SHARDS,
  startInstance,
  TICK_MS,
  type Support,
} from './full-app.js';

/** Instances judge each other's heartbeats and ticks this long after they have reconnected. */
const SUPERVISION_MS = 15_000;

const STEPS = 1_000;

function ignoreOutage(error: unknown): void {
  if (!(error instanceof LockUnavailableError)) throw error;
}

/** Two instances of the application, and a client that keeps using them. */
class Workload {
  readonly journal = new Journal();
  readonly apps: INestApplicationContext[] = [];
  pushed = 0;
  steps = 0;
  readonly ids: bigint[] = [];
  private isStopped = false;
  private loops: Promise<unknown> | undefined;

  constructor(private readonly support: Support) {}

  get first(): INestApplicationContext {
    return this.apps[0]!;
  }

  async start(deployment: Deployment): Promise<void> {
    const { journal, support, apps } = this;
    for (const identity of ['one', 'two'])
      apps.push(await startInstance(journal, support, { backend: deployment.backend(), identity }));
    const { first } = this;
    void first.get(LockService).using('held', ({ signal }) => journal.work('lock', signal));
    const at = new Date(Date.now() + 3_000);
    const cron = `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`;
    for (const app of apps)
      await app
        .get(JobService)
        .register('long', { cron, timeZone: 'UTC', onCrash: 'retry' }, () =>
          journal.work('job', currentLease()!.signal),
        );
    if (support !== 'locks') {
      await scheduleStoredTicks(first);
      await persist(() =>
        first.get(JobService).schedule('long-stored', { handler: 'long', at, onCrash: 'retry' }),
      );
      await persist(() => first.get(LatchService).open('gate', { count: 1 }));
      await persist(() => first.get(LatchService).open('steps', { count: STEPS }));
      const isBalanced = (): boolean =>
        apps.every((app) => this.shardsOf(app).length === SHARDS / apps.length);
      await untilReady(isBalanced, 'the shards are balanced');
    }
    if (support === 'all') await first.get(QueueService).push('long', null);
    const expected = { locks: 2, documents: 3, all: 4 }[support];
    await untilReady(() => journal.longWork.size === expected, 'the long work has started');
    this.loops = Promise.all([
      support === 'all' && this.keepPushing(),
      support !== 'locks' && this.keepCounting(),
    ]);
    this.loops.catch(() => undefined);
  }

  shardsOf(app: INestApplicationContext): readonly { readonly signal: AbortSignal }[] {
    return this.support === 'locks' ? [] : app.get(ShardService).owned('rows');
  }

  async stopClient(): Promise<void> {
    this.isStopped = true;
    await this.loops;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.isStopped = true;
    this.journal.finish();
    await Promise.all(this.apps.map((app) => app.close()));
  }

  /** A push fails during an outage, and is safe to repeat with `dedupe`. */
  private async keepPushing(): Promise<void> {
    const queues = this.first.get(QueueService);
    while (!this.isStopped) {
      await queues
        .push('short', this.pushed, { dedupe: { id: `${this.pushed}` } })
        .then(() => this.pushed++, ignoreOutage);
      await sleep(500);
    }
  }

  /** A latch retries by itself; a counter does not. */
  private async keepCounting(): Promise<void> {
    while (!this.isStopped) {
      await this.first.get(LatchService).countDown('steps');
      this.steps++;
      await this.first
        .get(CounterService)
        .next('ids')
        .then((id) => this.ids.push(id), ignoreOutage);
      await sleep(500);
    }
  }
}

const CASES = DEPLOYMENTS.flatMap((plan) => plan.failures.map((failure) => ({ ...plan, failure })));

describe('an application with default settings and every feature', () => {
  it.each(
    variants(
      CASES,
      CASES.findIndex(({ name }) => name === 'Redis Sentinel'),
    ),
  )('loses and repeats nothing in a $failure of $name', async (plan) => {
    const { support } = plan;
    const deployment = await plan.start(plan.failure);
    await using _ = { [Symbol.asyncDispose]: () => deployment.stop() };
    await using workload = new Workload(support);
    await workload.start(deployment);
    const { journal, apps, first } = workload;
    const shards = apps.flatMap((app) => workload.shardsOf(app));
    const arrive = (app: INestApplicationContext): Promise<unknown> =>
      app.get(BarrierService).wait('meeting', { parties: 2, timeout: Infinity });
    const waits = Promise.all(
      support === 'locks' ? [] : [arrive(first), first.get(LatchService).wait('gate', { timeout: Infinity })],
    );
    waits.catch(() => undefined);
    const fromMs = Math.ceil(Date.now() / TICK_MS) * TICK_MS;
    // between two ticks: asynchronous replication may lose a write of the last moment
    await sleep(fromMs + TICK_MS / 2 - Date.now());

    const failedAtMs = Date.now();
    await deployment.failOver();
    const tookMs = Date.now() - failedAtMs;
    const untilMs = Date.now() + SUPERVISION_MS;
    await sleep(SUPERVISION_MS);
    await workload.stopClient();

    // A slow failover may end leases, but never repeats an ID.
    expect(workload.ids.filter((id, nth, ids) => id <= (ids[nth - 1] ?? 0n))).toEqual([]);
    const { failoverMs = Infinity } = deployment.backend().traits;
    if (tookMs > failoverMs) throw timingFailure(new Error(`The failover took an unusual ${tookMs} ms.`));

    const work = [...journal.longWork].map(([kind, signals]) => [
      kind,
      signals.map(({ aborted }) => aborted),
    ]);
    expect(work).toEqual(work.map(([kind]) => [kind, [false]]));
    expect(journal.leadership).toEqual(['elected']);
    expect(shards.filter(({ signal }) => signal.aborted)).toEqual([]);
    const due = Array.from(
      { length: Math.floor((untilMs - fromMs) / TICK_MS) },
      (__, nth) => fromMs + nth * TICK_MS,
    );
    expect(journal.ticks.size).toBe(support === 'locks' ? 2 : 3 + SHARDS);
    for (const kind of journal.ticks.keys()) {
      const ran = (): number[] => journal.ticks.get(kind)!.filter((tickMs) => due.includes(tickMs));
      await until(
        () => due.every((tickMs) => ran().includes(tickMs)),
        `every tick of "${kind}" has run`,
        30_000,
      );
      expect({ kind, runs: ran().length }).toEqual({ kind, runs: due.length });
    }
    if (support !== 'locks') {
      await Promise.all([arrive(apps[1]!), apps[1]!.get(LatchService).countDown('gate'), waits]);
      expect(await persist(() => first.get(LatchService).countDown('steps'))).toBe(
        STEPS - workload.steps - 1,
      );
    }
    if (support === 'all') {
      await until(() => journal.messages.length >= workload.pushed, 'all messages are handled');
      const sorted = (journal.messages as number[]).toSorted((a, b) => a - b);
      expect(sorted).toEqual(Array.from({ length: workload.pushed }, (__, nth) => nth));
      await first.get(SignalService).broadcast('news', 'after');
      await until(() => journal.signals.length === apps.length, 'both instances receive a signal');
    }
    expect(journal.failures).toEqual([]);
  });
});
