import { Module, type DynamicModule } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule, type LockBackend } from 'nestjs-interlock';
import { EventLog } from './event-log.js';
import { Jobs } from './jobs.service.js';

export interface ReportOptions {
  readonly name: string;
  readonly prefix: string;
  readonly backend: LockBackend;
  readonly eventLog: EventLog;
}

@Module({})
export class ReportModule {
  static register({ name, prefix, backend, eventLog }: ReportOptions): DynamicModule {
    return {
      module: ReportModule,
      imports: [
        LockModule.forRoot({
          backend,
          prefix,
          identity: name,
          callTimeout: '300ms',
          shutdownTimeout: '1s',
          // Short, to make failover quick in the demo. The default is 15 s.
          leadership: { ttl: '1s' },
        }),
        ScheduleModule.forRoot(),
      ],
      providers: [Jobs, { provide: EventLog, useValue: eventLog }],
    };
  }
}
