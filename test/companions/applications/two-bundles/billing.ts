import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';
import { ran } from './test-channel.js';

export class Jobs {
  @Cron('* * * * * *', { name: 'invoices' })
  @OncePerTick()
  run(): void {
    ran('invoices');
  }
}
