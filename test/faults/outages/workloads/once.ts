import { LockDuplicateError, type Lease, type LockEvent } from 'nestjs-interlock';
import type { Instance } from '../instance.js';
import { limitOfRequests } from '../oracles/deadline-oracle.js';
import { OnceOracle } from '../oracles/once-oracle.js';
import type { RunContext } from '../run-context.js';
import { Probes } from './probes.js';
import type { Workload } from './workload.js';

/** Longer than any key is in use, and short enough to keep the markers on ZooKeeper and etcd few. */
const WITHIN = '3m';
/** The pauses between the rival's duplicates. The last ones follow the longest cut and the lease. */
const PROBE_DELAYS_MS = [3_000, 9_000, 24_000];

class PlannedFailure extends Error {}

interface OnceCall {
  readonly key: string;
  readonly wait: number;
  readonly workMs: number;
  readonly fails: boolean;
}

/** Once-per-key work on new keys, which the rival repeats during the work and afterwards. */
export class OnceWorkload implements Workload {
  private readonly oracle: OnceOracle;
  private readonly probes: Probes;

  constructor(private readonly context: RunContext) {
    this.oracle = new OnceOracle(context.report);
    this.probes = new Probes(context);
  }

  async run(victim: Instance): Promise<void> {
    const choices = this.context.choices(`${victim.name} once`);
    for (let round = 0; await this.context.pause(choices.ms(100, 3_000)); round++) {
      const calls = Array.from({ length: choices.pick([1, 1, 2, 3]) }, (_, nth) => ({
        key: `${victim.name}/once-${round}-${nth}`,
        wait: choices.pick([5_000, 10_000, 30_000]),
        workMs: choices.chance(0.02) ? choices.ms(5_000, 25_000) : choices.ms(20, 1_500),
        fails: choices.chance(0.1),
      }));
      // Some work is requested twice at once, as when a client repeats its request.
      if (choices.chance(0.2)) calls.push({ ...calls[0]!, fails: false });
      await Promise.all(calls.map((call) => this.call(victim, call)));
    }
  }

  inspect(rival: Instance): void {
    this.probes.startDue(rival);
  }

  onEvent(_: Instance, event: LockEvent): void {
    if (event.type === 'released' && event.wasHeld) this.oracle.confirm(event.key, event.fence);
  }

  private async call(instance: Instance, { key, wait, workMs, fails }: OnceCall): Promise<void> {
    const { context, oracle } = this;
    const { name, isRival, locks } = instance;
    const expect = (step: string, limitMs: number): (() => void) =>
      context.deadlines.expect(key, `${step} of ${name}`, isRival ? Infinity : limitMs);
    let settled = expect('once', wait);
    const work = async (lease: Lease): Promise<void> => {
      settled();
      const run = { instance: name, key, lease };
      oracle.begin(run);
      if (!isRival) {
        context.report.counts.onceRuns++;
        this.probe(key);
        await context.pause(workMs);
      }
      oracle.end(run, !fails);
      context.losses.endWork(key, lease.fence, lease.expiresInMs);
      settled = expect('the marker', limitOfRequests(2));
      if (fails) throw new PlannedFailure();
    };
    try {
      if (!isRival) context.report.note(key, `${name} calls once, wait ${wait}`);
      await locks.once(key, { within: WITHIN, wait, onDuplicate: 'throw' }, work);
    } catch (error) {
      if (error instanceof LockDuplicateError) oracle.skip(name, key);
      else if (!(error instanceof PlannedFailure)) context.failed(instance, key, error);
    } finally {
      settled();
    }
  }

  private probe(key: string): void {
    const delaysMs = [0, ...PROBE_DELAYS_MS];
    const attempt = async (rival: Instance): Promise<void> => {
      await this.call(rival, { key, wait: 0, workMs: 0, fails: false });
      delaysMs.shift();
    };
    this.probes.add({ nextDelayMs: () => delaysMs[0], attempt }, 250);
  }
}
