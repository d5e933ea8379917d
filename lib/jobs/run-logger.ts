import { describeError } from '../common/errors/describe-error.js';
import { quote } from '../common/errors/errors.js';
import { BurstLogger } from '../nest/logging/burst-logger.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import { siteOf } from './definitions/job-definition.js';
import type { NameClash } from './definitions/job-registry.js';

interface LoggedJob {
  readonly job: string;
  /** Set for a stored job. */
  readonly handler?: string | undefined;
}

/** Logs the errors and delays of runs. Thousands of jobs may have the same problem at once, so bursts are summarized. */
export class RunLogger {
  private readonly logger = nestLogSink('JobService');
  private readonly errors: BurstLogger;
  private readonly warnings: BurstLogger;

  constructor(private readonly context: Pick<RuntimeContext, 'clock' | 'log'>) {
    this.errors = new BurstLogger(context.clock, (count, names) =>
      this.logger.error(
        `${count} more job runs failed; their records have the errors. Their jobs are ${names}.`,
      ),
    );
    this.warnings = new BurstLogger(context.clock, (count, names) =>
      context.log.warn(
        `${count} more job runs have outlasted their atMost, or ten minutes without one. Their jobs are ${names}.`,
      ),
    );
  }

  /** @param subject such as `The run a@2026-06-01T03:00:00Z` */
  failed({ job, handler = job }: LoggedJob, subject: string, thrown: unknown): void {
    this.errors.add({ source: handler, name: job }, () => {
      const { error, stack } = describeError(thrown);
      this.logger.error(`${subject} failed: ${error}`, stack);
    });
  }

  tookLong({ job, handler = job }: LoggedJob, message: string): void {
    this.warnings.add({ source: handler, name: job }, () => this.context.log.warn(message));
  }

  nameClash(clash: NameClash): void {
    this.logger.error(nameClashMessage(clash));
  }

  flush(): void {
    this.errors.flush();
    this.warnings.flush();
  }
}

export function nameClashMessage(clash: NameClash): string {
  const [first, second] = clash.map(siteOf);
  const methods = first === second ? `Methods of two classes with the same name` : `${first} and ${second}`;
  return `${methods} are both the job ${quote(clash[0].name)}, so they can take each other's ticks, and share one history and one pause. Rename a class or method, keep class names in your minifier, or name one of the jobs with @OncePerTick({ job: … }).`;
}
