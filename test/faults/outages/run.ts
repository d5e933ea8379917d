import { setTimeout as sleep } from 'node:timers/promises';
import type { LockBackend, LockEvent } from 'nestjs-interlock';
import { OutageProxy } from '../../support/network/outage-proxy.js';
import { CutScheduler } from './cuts.js';
import type { Deployment, Route } from './deployments.js';
import { startInstance, type Instance, type Role, type Victim } from './instance.js';
import { INSPECTION_INTERVAL_MS } from './oracles/deadline-oracle.js';
import type { RunPlan } from './plan.js';
import type { Report } from './report.js';
import { RunContext } from './run-context.js';
import { ElectionWorkload } from './workloads/elections.js';
import { JobWorkload } from './workloads/jobs.js';
import { LockWorkload } from './workloads/locks.js';
import { MessageWorkload } from './workloads/messages.js';
import { OnceWorkload } from './workloads/once.js';
import type { Workload } from './workloads/workload.js';

/** The victims begin one after another, because a burst on cold code and cold servers makes the rival time out. */
const STAGGER_MS = 500;
/** How long the calls in progress may take after the last cut. It exceeds the longest `wait`. */
const WIND_DOWN_MS = 120_000;
/** Added to the TTL, for a recovery and the lease granularity of ZooKeeper and etcd. */
const SETTLE_MARGIN_MS = 20_000;

/** One run: starts the instances, cuts their networks under load, and checks the state that remains. */
export class OutageRun {
  private readonly context: RunContext;
  private readonly workloads: readonly Workload[];

  constructor(
    private readonly plan: RunPlan,
    private readonly deployment: Deployment,
    private readonly report: Report,
  ) {
    const context = (this.context = new RunContext(plan.seed, deployment.features, report));
    this.workloads = [
      new LockWorkload(context),
      new OnceWorkload(context),
      new ElectionWorkload(context),
      new JobWorkload(context),
      ...(context.features.hasQueues ? [new MessageWorkload(context, plan.victims)] : []),
    ];
  }

  /** Leaves the instances running, so the process must exit afterwards. */
  async execute(): Promise<void> {
    const { context, workloads } = this;
    const role = { name: 'rival', index: -1, isRival: true };
    const rival = await this.start(role, await this.deployment.ownClient((port) => port));
    const victims: Victim[] = [];
    for (let index = 0; index < this.plan.victims; index++) victims.push(await this.startVictim(index));
    for (const instance of [rival, ...victims]) {
      instance.locks.events$.subscribe((event) => this.onEvent(instance, event));
    }

    for (const victim of victims) for (const workload of workloads) await workload.prepare?.(victim);

    context.deadlines.start();
    setInterval(() => {
      context.deadlines.inspect();
      for (const workload of workloads) workload.inspect?.(rival);
    }, INSPECTION_INTERVAL_MS);
    const loops = victims.map(async (victim) => {
      await context.pause(victim.index * STAGGER_MS);
      const cuts = new CutScheduler(context, victim).run();
      await Promise.all([cuts, ...workloads.map((workload) => workload.run(victim, rival))]);
    });
    await sleep(this.plan.seconds * 1_000);
    context.stop();

    const hasEnded = await Promise.race([Promise.all(loops), sleep(WIND_DOWN_MS, false)]);
    if (!hasEnded) this.report.violate('late-call', 'the workload', 'never ended');
    await this.settle(rival);
  }

  private async startVictim(index: number): Promise<Victim> {
    const { ports, ownClient, suppliedClients, editReply } = this.deployment;
    const proxies = await Promise.all(ports.map((port) => OutageProxy.to(port)));
    const route: Route = (port) => proxies[ports.indexOf(port)]!.port;
    if (editReply) for (const proxy of proxies) proxy.editReply = (chunk) => editReply(chunk, route);
    // The workloads choose every fourth victim, so with every third, each of them gets both kinds of client.
    const supplied =
      index % 3 === 1 ? suppliedClients[Math.floor(index / 3) % suppliedClients.length] : undefined;
    const role = { name: `v${index}`, index, isRival: false };
    if (supplied) this.report.describe(role.name, `has supplied client ${suppliedClients.indexOf(supplied)}`);
    return { ...(await this.start(role, await (supplied ?? ownClient)(route))), proxies };
  }

  private start(role: Role, backend: LockBackend): Promise<Instance> {
    const parts = this.workloads.flatMap((workload) => workload.partsOf?.(role) ?? []);
    return startInstance(role, backend, parts, (line) => {
      for (const workload of this.workloads) workload.onWarning?.(line);
    });
  }

  private onEvent(instance: Instance, event: LockEvent): void {
    this.context.losses.observe(instance, event);
    for (const workload of this.workloads) workload.onEvent?.(instance, event);
  }

  /** Waits until no workload has anything outstanding, and reports whatever outlasts the TTL, except in a backlog that shrinks. */
  private async settle(rival: Instance): Promise<void> {
    const { deadlines, features } = this.context;
    const endMs = deadlines.now() + features.ttlMs + SETTLE_MARGIN_MS;
    for (;;) {
      const isLast = deadlines.now() > endMs;
      const reads = this.workloads.map(async (workload) => (await workload.outstanding?.(rival)) ?? []);
      const outstanding = await Promise.all(reads).then(
        (lists) => lists.flat(),
        (error: unknown) => this.context.failed(rival, 'the final checks', error),
      );
      const due = isLast ? (outstanding ?? []).filter(({ isBacklog }) => !isBacklog) : [];
      for (const { kind, subject, detail, untilMs } of due)
        this.report.violate(kind, subject, detail, untilMs);
      if (due.length > 0 || (isLast && !outstanding) || outstanding?.length === 0) return;
      await sleep(1_000);
    }
  }
}
