/** Encodes the arguments of the queue routines and decodes their results, as `push.sql` and `step.sql` describe them. */
import { createHash } from 'node:crypto';
import { BackendError } from '../../../spi/backend-error.js';
import { NO_LIMIT } from '../../../storage/sql/schema/queues/tables.js';
import { asciiJson } from '../../../storage/sql/statements.js';
import type {
  Batch,
  Delivery,
  NewMessage,
  QueueRules,
  ReceiveResponse,
  Renewal,
  Settlement,
} from '../../queue-store.js';
import {
  decodeDeadLettered,
  decodeDeath,
  decodePayload,
  encodeCause,
  encodePayload,
} from '../stored-format.js';
import type { RoutineValue } from './queue-routines.js';

type Row = readonly RoutineValue[];

export type StepAction =
  | 'serve'
  | 'keep'
  | 'purge'
  | 'redrive'
  | 'reject'
  | 'pause'
  | 'resume'
  | 'expect'
  | 'expire'
  | 'reclaim';

/** The arguments of the step routine. */
export interface StepRequest {
  readonly rules?: QueueRules;
  readonly take?: number;
  readonly prefetch?: number | undefined;
  readonly maxBytes?: number | undefined;
  /** The id of a single dead letter, or of the message to reject. */
  readonly only?: string;
  /** The encoded cause of a rejection. */
  readonly cause?: string;
  readonly visibilityMs?: number;
  readonly listener?: string;
  readonly pollMs?: number;
  readonly settlements?: readonly Row[];
  readonly notAfterMs?: number | undefined;
}

export interface StepResult extends ReceiveResponse {
  /** The number of messages received, purged or redriven. */
  readonly count: number;
  /** The addresses of the consumers to notify. */
  readonly wakeups: readonly string[];
}

/** The arguments that follow the queue and the request ID. */
export function stepArguments(action: StepAction, request: StepRequest): Row {
  const { rules, take = 0, visibilityMs = 0, listener = '', pollMs = 0, settlements = [] } = request;
  return [
    action,
    limit(rules?.maxDeliveries),
    limit(rules?.maxDead),
    micros(rules?.keepDeadMs ?? Infinity),
    take,
    micros(visibilityMs),
    limit(rules?.maxLength),
    rules?.newestFirst ? -1 : 1,
    listener,
    micros(pollMs),
    settlements.length,
    limit(request.maxBytes),
    request.only ?? '',
    request.prefetch ?? 0,
  ];
}

/** The JSON document that follows the arguments. */
export function stepRows({ cause, settlements = [] }: StepRequest): readonly Row[] {
  return cause === undefined ? settlements : [[cause]];
}

/** The arguments that follow the queue and the request ID. */
export function pushArguments({ maxLength, newestFirst }: QueueRules, count: number): Row {
  return [limit(maxLength), newestFirst ? -1 : 1, count];
}

export function pushRows(batches: readonly Batch[]): Row[] {
  return batches.flatMap((batch, nth) => {
    const deduplicated = countDeduplicated(batch);
    return batch.map((message) => [nth, batch.length, deduplicated, ...fieldsOf(message)]);
  });
}

export function settlementRows(settlements: readonly Settlement[]): Row[] {
  const named = new Set<string>();
  return settlements.map((settlement) => [
    settlement.action,
    settlement.id,
    Number(settlement.fence),
    micros(settlement.delayMs),
    encodeCause(settlement),
    Number(named.size === named.add(settlement.id).size),
  ]);
}

export function renewalRow({ id, fence, visibilityMs }: Renewal): Row {
  return ['keep', id, Number(fence), micros(visibilityMs), '', 0];
}

function limit(max = Infinity): number {
  return Math.min(max, NO_LIMIT);
}

function micros(ms: number): number {
  return limit(Math.ceil(ms * 1_000));
}

export function countDeduplicated(messages: readonly NewMessage[]): number {
  return messages.filter(({ dedupe }) => dedupe).length;
}

/** The trailing fields of a row for the push routine or the outbox. */
export function fieldsOf(message: NewMessage): Row {
  const { id, key, priority, delayMs, ttlMs, dedupe } = message;
  const ends = ttlMs === Infinity ? -1 : micros(ttlMs);
  const once = dedupe ? [hashOf('o', dedupe.id), micros(dedupe.ttlMs)] : ['', 0];
  return [
    id,
    key && shelfOfKey(key),
    key,
    priority,
    micros(delayMs),
    ends,
    ...once,
    asciiJson(encodePayload(message)),
  ];
}

/** A fixed-length hash with a type prefix. */
function hashOf(letter: string, text: string): string {
  return letter + createHash('sha256').update(text).digest('base64url').slice(0, 27);
}

export function rejectIfLate(response: string | undefined): void {
  if (response === 'late')
    throw new BackendError(
      'The database rejected an out-of-order request: a newer one was already applied.',
      'denied',
    );
}

export function decodeStepResult(rows: readonly string[]): StepResult {
  const head = (rows[0] ?? '').slice(1).split(' ');
  const [dueUs = 0, stuck = 0, nowUs = 0, count = 0] = head.map(Number);
  const [ended = '', buried = '', more, ...wakeups] = head.slice(4);
  const taken = rows.slice(1).map((row) => deliveryOf(row, nowUs));
  return {
    settled: Array.from(ended, (sign) => sign === '1'),
    taken: taken.sort((a, b) => Number(a.fence) - Number(b.fence)),
    nextMs: dueUs > Number.MAX_SAFE_INTEGER ? Infinity : Math.max(0, (dueUs - nowUs) / 1_000),
    stuck,
    more: more === '1',
    deadLettered: decodeDeadLettered(buried),
    count,
    wakeups,
  };
}

function deliveryOf(row: string, nowUs: number): Delivery {
  const [id = '', fence = '', deliveries = '', key = '', death = ''] = row.split(' ', 5);
  const data = row.slice(id.length + fence.length + deliveries.length + key.length + death.length + 5);
  return {
    id,
    fence,
    key,
    deliveries: Number(deliveries),
    ...decodePayload(data),
    ...(deliveries.startsWith('0') && { afterTimeout: true }),
    ...decodeDeath(death, nowUs, 1_000),
  };
}

/** The shelf of the blocked messages of an ordering key. */
export function shelfOfKey(key: string): string {
  return hashOf('k', key);
}
