import { Controller, Get } from '@nestjs/common';
import { LockService } from 'nestjs-interlock';

/** Lock events recorded by one replica, as JSON. */
export interface LockEventLog {
  /** Locks it acquired. */
  readonly turns: { readonly key: string; readonly fence: string; readonly waitedMs: number }[];
  /** Locks it lost while holding them. */
  readonly losses: { readonly key: string; readonly fence: string; readonly reason: string }[];
}

/** Records events from `events$`, which emits every lock event of this replica for use in metrics or logs. */
@Controller('diary')
export class LockEventsController {
  private readonly eventLog: LockEventLog = { turns: [], losses: [] };

  constructor(locks: LockService) {
    locks.events$.subscribe((event) => {
      if (event.type === 'acquired') {
        const { key, fence, waitedMs } = event;
        this.eventLog.turns.push({ key, fence: fence.toString(), waitedMs });
      } else if (event.type === 'lost') {
        const { key, fence, reason } = event;
        this.eventLog.losses.push({ key, fence: fence.toString(), reason });
      }
    });
  }

  @Get()
  read(): LockEventLog {
    return this.eventLog;
  }
}
