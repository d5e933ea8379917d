import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { CronTimeClass } from '../nest/internals/cron-time-class.js';
import { LockConfigurationError } from '../common/errors.js';

/** Loads `cron` through the project's `@nestjs/schedule`, because pnpm hides it from the project itself. */
export function installedCronTime(): CronTimeClass {
  try {
    const scheduler = createRequire(join(process.cwd(), 'package.json')).resolve('@nestjs/schedule');
    return (createRequire(scheduler)('cron') as { CronTime: CronTimeClass }).CronTime;
  } catch (cause) {
    throw new LockConfigurationError(
      'Cannot validate the cron expression, because @nestjs/schedule was not found; run this command in the directory of your application.',
      { cause },
    );
  }
}
