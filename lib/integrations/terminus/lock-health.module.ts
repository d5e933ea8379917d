import { Module } from '@nestjs/common';
import { LockHealthIndicator } from './lock-health.indicator.js';

/** Provides {@link LockHealthIndicator} for `@nestjs/terminus` 10 to 12. */
@Module({ providers: [LockHealthIndicator], exports: [LockHealthIndicator] })
export class LockHealthModule {}
