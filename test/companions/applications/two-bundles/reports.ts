import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestjs-interlock';

export class Reports {
  @Cron('0 0 1 1 *')
  @OncePerTick()
  yearly(): void {}
}
