import { Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { JobHandler, JobService, type JobContext } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';

interface Statement {
  readonly customer: string;
}

/** A stored job: its schedule is data on the server, so the console can edit it and create more. */
@Injectable()
export class Statements implements OnApplicationBootstrap {
  constructor(private readonly jobs: JobService) {}

  /** Every replica makes this call. A job that is already stored with these options stays as it is. */
  async onApplicationBootstrap(): Promise<void> {
    await this.jobs.schedule('statement:42', {
      handler: 'statement',
      every: '20s',
      data: { customer: '42' },
    });
  }

  @JobHandler('statement')
  async send({ data }: JobContext<Statement | undefined>): Promise<{ readonly sentTo: string }> {
    if (!data) throw new Error('The job needs a payload such as {"customer": "42"}.');
    await sleep(500);
    return { sentTo: data.customer };
  }
}
