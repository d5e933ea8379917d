import { createHash } from 'node:crypto';
import type { Arrival, LatchState, Reserved, Standing, Steps, Sum } from '../../steps.js';
import { arrive, leave, reset } from './barrier-rules.js';
import type { Cells } from './cells.js';
import { add, remove, value } from './counter-rules.js';
import { countDown, lookAtLatch, openLatch } from './latch-rules.js';

/** The steps on servers that keep documents and leave it to us to read them. */
export class CellSteps implements Steps {
  readonly pollMs: number;
  readonly mostParts: number;

  constructor(private readonly cells: Cells) {
    this.pollMs = cells.pollMs;
    this.mostParts = cells.mostParts;
  }

  openLatch(key: string, id: string, count: number, ttlMs: number): Promise<LatchState & { isNew: boolean }> {
    return this.cells.change('open the latch', `latch:${key}`, openLatch(id, count, ttlMs));
  }

  countDown(key: string, id: string, part: string): Promise<number | undefined> {
    // 96 bits of a hash, because the document may store one per count
    const call = this.cells.losesAnswers
      ? createHash('sha256').update(id).digest('base64url').slice(0, 16)
      : '';
    const members = { parts: part === '' ? [] : [part], calls: [call] };
    return this.cells.change('count down the latch', `latch:${key}`, countDown(call, part), members);
  }

  lookAtLatch(key: string, topic: string): Promise<LatchState | undefined> {
    return this.cells.change('read the latch', `latch:${key}`, lookAtLatch(this.cells.earOf(topic)), {
      parts: [],
      calls: [],
    });
  }

  arrive(key: string, arrival: Arrival, topic: string): Promise<Standing> {
    const rule = arrive(arrival, this.cells.earOf(topic));
    return this.cells.change('arrive at the barrier', `barrier:${key}`, rule);
  }

  leave(key: string, arrival: Arrival, breaksMs: number): Promise<Standing> {
    return this.cells.change('leave the barrier', `barrier:${key}`, leave(arrival, breaksMs));
  }

  reset(key: string, round: number): Promise<boolean> {
    return this.cells.change('reset the barrier', `barrier:${key}`, reset(round));
  }

  add(key: string, _id: string, by: bigint, fence: string): Promise<Sum> {
    return this.cells.change('add to the counter', `count:${key}`, add(by, fence));
  }

  value(key: string): Promise<bigint> {
    return this.cells.change('read the counter', `count:${key}`, value());
  }

  remove(key: string): Promise<boolean> {
    return this.cells.change('remove the counter', `count:${key}`, remove());
  }

  reserve(key: string, count: number): Promise<Reserved> {
    return this.cells.reserve('reserve ids', `ids:${key}`, count);
  }

  close(): void {
    this.cells.close();
  }
}
