import { setTimeout as sleep } from 'node:timers/promises';
import type { QueueService } from '../../lib/queues/queue.service.js';

/** An action of a consumer on message `data`. Times use `process.hrtime`, which all processes share. */
export interface ConsumerEvent {
  readonly what: 'took' | 'acked' | 'refused' | 'unsure' | 'waited';
  readonly data: number;
  readonly atMs: number;
  /** How far a wait overran its timeout. */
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

/** Receives and acknowledges messages in a loop, and reports each action. */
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
      // fails immediately while disconnected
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
