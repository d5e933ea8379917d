import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-interlock';
import { setTimeout as sleep } from 'node:timers/promises';

export interface SyncResult {
  accountId: number;
  startedAt: string;
  finishedAt: string;
}

@Injectable()
export class AccountsService {
  /** Runs one call at a time per account, across all instances. Other callers wait up to 10 s, in FIFO order. */
  @Locked('account:<accountId>', { wait: '10s' })
  async sync(accountId: number): Promise<SyncResult> {
    const startedAt = new Date().toISOString();
    await sleep(1_000); // Replace with your own work.
    return { accountId, startedAt, finishedAt: new Date().toISOString() };
  }
}
