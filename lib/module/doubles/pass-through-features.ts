/** The features of pass-through locks, under which every call of a guarded method runs. */
import { PassThroughJobService } from './pass-through-job.service.js';
import { CronTicks } from '../../jobs/schedule/cron-ticks.js';
import { DuplicateRunDetector } from '../../jobs/run/duplicate-run-detector.js';
import { Elections } from '../../leadership/elections.js';
import { LeaderRunner } from '../../leadership/leader-runner.js';
import type { Term } from '../../leadership/term.js';
import type { Eligibility } from '../../nest/discovery/guard-record.js';
import type { ReplaceableClass } from '../../runtime/test-doubles.js';
import { ShardService } from '../../sharding/shard.service.js';

/** Campaigns even in groups that it is configured to observe. */
class PassThroughElections extends Elections {
  protected override isCandidate(): boolean {
    return true;
  }
}

/** Each call waits until the instance is elected, also before bootstrap. */
class PassThroughLeaderRunner extends LeaderRunner {
  override async grantedTerm(group: string): Promise<Term | undefined> {
    const { elections, context } = this;
    if (!elections.isOpen) return undefined;
    elections.start();
    // test time must advance past the pause that follows a resignation
    await context.shutdown.runStep(
      async () => void (await elections.join(group).whenElected(elections.closed)),
    );
    return elections.term(group);
  }

  override eligibility(): Eligibility {
    return { isRefused: () => false, wait: async (cancel) => cancel };
  }
}

/** Each call gets all shards, also before bootstrap and during another call. */
class PassThroughShardService extends ShardService {
  protected override awaitsAssignment(): boolean {
    return true;
  }

  protected override isFree(): boolean {
    return true;
  }
}

/** A tick is due whenever a job is called, with or without a scheduler. */
class PassThroughTicks extends CronTicks {
  override hasJobs(): boolean {
    return true;
  }

  override latest(_schedule: unknown, _site: string, nowMs: number): number {
    return nowMs;
  }
}

class PassThroughDuplicates extends DuplicateRunDetector {
  override skipReason(): undefined {
    return undefined;
  }
}

export const PASS_THROUGH_FEATURES: Readonly<Record<ReplaceableClass, unknown>> = {
  Elections: PassThroughElections,
  LeaderRunner: PassThroughLeaderRunner,
  ShardService: PassThroughShardService,
  JobService: PassThroughJobService,
  CronTicks: PassThroughTicks,
  DuplicateRunDetector: PassThroughDuplicates,
};
