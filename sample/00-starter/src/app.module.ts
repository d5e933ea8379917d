import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { ScheduleModule } from '@nestjs/schedule';
import { TerminusModule } from '@nestjs/terminus';
import { LockModule } from 'nestjs-interlock';
import { redis } from 'nestjs-interlock/redis';
import { LockHealthModule } from 'nestjs-interlock/terminus';
import { AccountsController } from './accounts/accounts.controller';
import { AccountsService } from './accounts/accounts.service';
import { CleanupController } from './cleanup/cleanup.controller';
import { CleanupService } from './cleanup/cleanup.service';
import { DigestsController } from './digests/digests.controller';
import { DigestsService } from './digests/digests.service';
import { HealthController } from './health/health.controller';
import { ReportsController } from './reports/reports.controller';

@Module({
  imports: [
    ConfigModule.forRoot(),
    LockModule.forRootAsync({
      imports: [ConfigModule],
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        // Without a backend, locks cover this process only, and startup fails if NODE_ENV is production.
        backend: config.get('REDIS_URL') ? redis(config.getOrThrow<string>('REDIS_URL')) : undefined,
        prefix: 'starter',
      }),
    }),
    ScheduleModule.forRoot(),
    TerminusModule,
    LockHealthModule,
  ],
  controllers: [
    AccountsController,
    CleanupController,
    DigestsController,
    HealthController,
    ReportsController,
  ],
  providers: [AccountsService, CleanupService, DigestsService],
})
export class AppModule {}
