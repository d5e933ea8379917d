/** A counter with manual transactions, which loses an update whenever a lock ends before the commit. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-interlock';
import { enableManualTransactions } from '../../../lib/core/boundaries/manual-transaction.js';
import { beginTransaction } from '../../../lib/core/boundaries/transaction-tracking.js';
import type { Transaction } from '../../../lib/core/boundaries/transaction.js';
import { Gate } from '../gate.js';

/** The rest of a transaction, during which a wrongly admitted caller reads the old value. */
const REST_MS = 20;

export interface Session {
  readonly transaction: Transaction;
  written?: number;
}

@Injectable()
export class ManualCounter {
  value = 0;
  /** The calls of `inHelper`, `atOnce` and `plain` that have finished. */
  finished = 0;
  /** Whether it reports its statements, as the adapters of most libraries do. */
  notesStatements = true;
  private readonly firstWrite = new Gate();

  constructor() {
    enableManualTransactions();
  }

  begin(): Session {
    return { transaction: beginTransaction({ connection: this }) };
  }

  /** Awaits first, so its caller's async context does not get the transaction. */
  async beginInHelper(): Promise<Session> {
    await sleep(1);
    return this.begin();
  }

  @Locked('counter', { wait: '30s' })
  async add(session?: Session): Promise<void> {
    if (this.notesStatements) session?.transaction.noteStatement();
    if (session) session.written = (session.written ?? this.value) + 1;
    else this.value++;
    this.firstWrite.open();
  }

  async commit(session: Session): Promise<void> {
    await sleep(REST_MS);
    this.value = session.written ?? this.value;
    await session.transaction.end('committed');
  }

  /** Adds in a transaction that a helper begins. */
  async inHelper(): Promise<void> {
    await this.complete(await this.beginInHelper());
  }

  /** Adds in a transaction that begins before the first await, and so enters the caller's async context. */
  async atOnce(): Promise<void> {
    await this.complete(this.begin());
  }

  /** Adds without a transaction, once another caller has written. */
  async plain(): Promise<void> {
    await this.firstWrite.opened;
    await this.add();
    this.finished++;
  }

  private async complete(session: Session): Promise<void> {
    await this.add(session);
    await this.commit(session);
    this.finished++;
  }
}

export type Work = 'inHelper' | 'atOnce' | 'plain';

/** Pairs of units of work that start one after the other. Each pair must add 2. */
export const PAIRS: readonly (readonly [name: string, first: Work, second: Work])[] = [
  ['a manual transaction does not reach the next one', 'atOnce', 'plain'],
  ['the transaction of a helper keeps its lock', 'inHelper', 'inHelper'],
];
