import { Controller, Param, Post, UseInterceptors } from '@nestjs/common';
import { LockInterceptor } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';

@Controller('reports')
export class ReportsController {
  /** The lock key comes from the request. With `wait: 0`, a concurrent request for the same report gets 409. */
  @Post(':name')
  @UseInterceptors(LockInterceptor.on('report:<params.name>', { wait: 0 }))
  async generate(@Param('name') name: string): Promise<{ generated: string }> {
    await sleep(1_000); // Replace with your own work.
    return { generated: name };
  }
}
