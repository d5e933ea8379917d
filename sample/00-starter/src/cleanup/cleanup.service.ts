import { Injectable, Logger } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { LeaderOnly } from 'nestjs-interlock';

@Injectable()
export class CleanupService {
  /** Number of times the job has run on this instance. */
  runs = 0;
  private readonly logger = new Logger(CleanupService.name);

  /** Every instance schedules the job, but only the elected leader runs it. */
  @Cron(CronExpression.EVERY_5_SECONDS)
  @LeaderOnly()
  async run(): Promise<void> {
    this.runs++;
    this.logger.log('Running the cleanup job as leader');
  }
}
