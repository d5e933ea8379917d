import { setTimeout as sleep } from 'node:timers/promises';
import type { QueueService } from '../../lib/queues/queue.service.js';

/** What a consumer did with message `data`; times are of `process.hrtime`, one clock for the whole machine. */
export interface ConsumerEvent {
  readonly what: 'took' | 'acked' | 'refused' | 'unsure' | 'waited';
  readonly data: number;
  readonly atMs: number;
  /** Of a wait: by how much it was too long. */
  readonly overMs?: number;
}

export interface Work {
  readonly visibilityMs: number;
  readonly workMs: number;
  readonly signal?: AbortSignal;
}

const WAIT_MS = 2_000;

export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Takes and acknowledges one message after another, and tells of it. */
export async function consume(
  queues: QueueService,
  queue: string,
  { visibilityMs, workMs, signal = new AbortController().signal }: Work,
  report: (told: ConsumerEvent) => void,
): Promise<void> {
  for (;;) {
    if (signal.aborted) return;
    const startMs = nowMs();
    const message = await queues
      .take<number>(queue, { wait: WAIT_MS, visibility: visibilityMs })
      .catch(() => undefined);
    const overMs = nowMs() - startMs - WAIT_MS;
    if (!message) {
      report({ what: 'waited', data: -1, atMs: nowMs(), overMs });
      // without a connection it says so at once
      if (message === undefined) await sleep(20);
      continue;
    }
    const { data } = message;
    report({ what: 'took', data, atMs: nowMs() });
    await sleep(workMs);
    const counted = await message.ack().catch(() => undefined);
    report({ what: counted === undefined ? 'unsure' : counted ? 'acked' : 'refused', data, atMs: nowMs() });
  }
}
