import { LockLostError, type Lease } from 'nestjs-interlock';
import type { Instance } from '../instance.js';
import { limitOfRequests, WAIT_MS } from '../oracles/deadline-oracle.js';
import { LockOracle, type Hold } from '../oracles/lock-oracle.js';
import type { Violation } from '../report.js';
import type { RunContext } from '../run-context.js';
import { drawCalls, type LockCall } from './lock-calls.js';
import { Probes } from './probes.js';
import type { Workload } from './workload.js';

const LOOPS_PER_VICTIM = 2;
/** A grant can be this old when its holder starts, because a later reply counts as a timeout. */
const GRANT_AGE_MS = 1_000;

/** Locks of every mode, with `minHold`, `extend` and `localHandoff`. The rival tries each key that a victim holds. */
export class LockWorkload implements Workload {
  private readonly oracle: LockOracle;
  private readonly probes: Probes;

  constructor(private readonly context: RunContext) {
    this.oracle = new LockOracle(context.report);
    this.probes = new Probes(context);
  }

  run(victim: Instance, rival: Instance): Promise<unknown> {
    const loops = Array.from({ length: LOOPS_PER_VICTIM }, (_, nth) => this.loop(victim, victim.name, nth));
    return Promise.all([...loops, this.loop(rival, victim.name, 0)]);
  }

  inspect(rival: Instance): void {
    this.probes.startDue(rival);
  }

  async outstanding(rival: Instance): Promise<Violation[]> {
    const busy: Violation[] = [];
    for await (const { key, holders, waiting } of rival.locks.list('v')) {
      const detail = `has ${holders.length} holders and ${waiting} waiters`;
      if (holders.length > 0 || waiting) busy.push({ kind: 'never-free', subject: key, detail });
    }
    return busy;
  }

  private async loop(instance: Instance, prefix: string, nth: number): Promise<void> {
    const { context } = this;
    const caller = `${instance.name}.${nth}`;
    const choices = context.choices(`${prefix} locks of ${caller}`);
    const idleMs = (): number => (instance.isRival ? choices.ms(1_000, 10_000) : choices.ms(100, 3_000));
    for (let round = 0; await context.pause(idleMs()); round++) {
      const calls = drawCalls(
        choices,
        context.features,
        prefix,
        instance.isRival ? undefined : `${nth}-${round}`,
      );
      for (const { keys, ...call } of calls) {
        for (const key of keys) context.report.note(key, `${caller} calls ${JSON.stringify(call)}`);
      }
      await Promise.all(calls.map((call) => this.call(instance, caller, call)));
    }
  }

  private async call(instance: Instance, caller: string, call: LockCall): Promise<void> {
    const { deadlines, report } = this.context;
    const { method, keys, options, abortMs } = call;
    const subject = keys[0]!;
    const waitMs = Math.min(options.wait ?? WAIT_MS, abortMs ?? Infinity);
    const expect = (step: string, limitMs: number): (() => void) =>
      deadlines.expect(subject, `${step} of ${caller}`, instance.isRival ? Infinity : limitMs);
    const [calledAtMs, stalledMs] = [report.now(), report.now() - deadlines.now()];
    let settled = expect(method, method === 'using' ? waitMs : limitOfRequests(2 * keys.length));
    const work = async (lease: Lease): Promise<void> => {
      settled();
      // The first of several keys can be granted long before the last.
      const grantedAtMs = Math.max(
        calledAtMs,
        keys.length > 1 ? 0 : deadlines.now() + stalledMs - GRANT_AGE_MS,
      );
      const holds = keys.map((key) => ({
        caller,
        key,
        fence: lease.fences.get(key)!,
        lease,
        options,
        grantedAtMs,
      }));
      await this.hold(instance, holds, () => this.work(instance, lease, call));
      settled = expect('the release', limitOfRequests(2 * keys.length));
    };
    try {
      if (method === 'using') {
        const signal = abortMs === undefined ? {} : { signal: AbortSignal.timeout(abortMs) };
        await instance.locks.using(keys, { ...options, ...signal }, work);
      } else {
        await using lease = await instance.locks.tryAcquire(keys, options);
        if (lease) await work(lease);
      }
    } catch (error) {
      this.context.failed(instance, subject, error);
    } finally {
      settled();
    }
  }

  private async hold(
    { isRival }: Instance,
    holds: readonly Hold[],
    work: () => Promise<void>,
  ): Promise<void> {
    const { report } = this.context;
    const probed = isRival ? [] : holds;
    let isWorking = true;
    if (!isRival) report.counts.grants++;
    for (const hold of holds) this.oracle.enter(hold);
    for (const hold of probed) {
      // A server that ends a lease too early is most likely to show it just before the holder's own deadline.
      const delayMs = (): number => Math.max(100, Math.min(1_500, hold.lease.expiresInMs - 150));
      this.probe(hold, 250, () => (isWorking && hold.lease.held ? delayMs() : undefined));
    }
    await work();
    isWorking = false;
    for (const hold of holds) {
      this.context.losses.endWork(hold.key, hold.fence, hold.lease.expiresInMs);
      const busyUntilMs = this.oracle.leave(hold);
      if (!isRival && busyUntilMs > 0)
        this.probe(hold, 1_500, () => (report.now() < busyUntilMs ? 2_500 : undefined));
    }
  }

  private async work(
    instance: Instance,
    lease: Lease,
    { keys, holdMs, extensionsMs = [] }: LockCall,
  ): Promise<void> {
    const { context } = this;
    const subject = keys[0]!;
    // The first half of the work has the extensions.
    for (const ttlMs of extensionsMs) {
      if (!(await context.pause(holdMs / 2 / extensionsMs.length))) return;
      const limitMs = instance.isRival ? Infinity : limitOfRequests(2 * keys.length);
      try {
        await context.deadlines.watch(subject, `extend of ${instance.name}`, limitMs, lease.extend(ttlMs));
      } catch (error) {
        if (!(error instanceof LockLostError)) context.failed(instance, subject, error);
      }
      const outcome = `valid for ${Math.round(lease.expiresInMs)} ms`;
      for (const key of keys)
        context.report.note(key, `${instance.name} called extend(${ttlMs}), ${outcome}`);
    }
    if (holdMs > 0) await context.pause(extensionsMs.length > 0 ? holdMs / 2 : holdMs);
  }

  /** The rival asks for one permit more than the hold leaves, or for the exclusive lock. */
  private probe(
    { key, options: { permits, take = 1 } }: Hold,
    delayMs: number,
    nextDelayMs: () => number | undefined,
  ): void {
    const options = permits === undefined ? {} : { permits, take: permits - take + 1 };
    const call: LockCall = { method: 'tryAcquire', keys: [key], options, holdMs: 0 };
    this.probes.add({ nextDelayMs, attempt: (rival) => this.call(rival, 'probe', call) }, delayMs);
  }
}
