/** Computes the next text of a counter document on the server, so that concurrent adds need no retries. */
import { randomUUID } from 'node:crypto';
import { quote } from '../../common/errors/errors.js';
import { wrap } from '../../storage/documents/envelope.js';
import {
  COUNTER_COLLECTION,
  type CounterCollection,
  type StoredCounter,
} from '../../spi/counter-collection.js';
import type { MongodbConnection } from './connection/mongodb-connection.js';
import { isInTime, type Expression } from './expressions.js';
import { idPrefixOf } from './mongodb-documents.js';

const PREFIX = idPrefixOf(COUNTER_COLLECTION);
/** A `Decimal128` has 34 digits, so the sum of two such numbers is exact. */
const DIGITS = '\\d{1,33}';
const OPERAND = new RegExp(`^(-?${DIGITS})?$`);
/** Captures the start of the text, the value, the fencing token and the rest. */
const COUNTER = new RegExp(`^(\\d+\\n\\{"value":")(-?${DIGITS})","fence":"(${DIGITS}|)("[^\\n]*)$`);
const INITIAL = wrap({ text: JSON.stringify({ value: '0', fence: '' }), untilMs: Infinity });

const capture = (index: number): Expression => ({ $arrayElemAt: ['$$found.captures', index] });
const [START, VALUE, FENCE, REST] = [capture(0), capture(1), capture(2), capture(3)];

export class MongodbCounters implements CounterCollection {
  constructor(private readonly connection: MongodbConnection) {}

  async add(name: string, by: bigint, fence: string): Promise<StoredCounter | undefined> {
    if (!OPERAND.test(String(by)) || !OPERAND.test(fence)) return undefined;
    const { value: before } = await this.connection.write<{ value: { text?: string } | null }>(
      `add to the document ${quote(name)}`,
      {
        findAndModify: this.connection.collection,
        query: { _id: PREFIX + name },
        update: [{ $replaceWith: added(by, fence) }],
        upsert: true,
      },
    );
    const [, , value, storedFence = ''] = COUNTER.exec(before?.text ?? INITIAL) ?? [];
    return value === undefined ? undefined : { value, fence: storedFence };
  }

  async delete(name: string, notAfterMs?: number): Promise<boolean> {
    const deletes = [{ q: { _id: PREFIX + name, $expr: isInTime(notAfterMs) }, limit: 1 }];
    const command = { delete: this.connection.collection, deletes };
    return (await this.connection.write<{ n: number }>(`delete the document ${quote(name)}`, command)).n > 0;
  }
}

function added(by: bigint, fence: string): Expression {
  const sum = { $toString: { $add: [{ $toDecimal: VALUE }, { $toDecimal: String(by) }] } };
  const text = { $concat: [START, sum, '","fence":"', fence || FENCE, REST] };
  const isCurrent = fence === '' || {
    $lte: [{ $toDecimal: { $concat: ['0', FENCE] } }, { $toDecimal: fence }],
  };
  return {
    $let: {
      vars: { found: { $regexFind: { input: { $ifNull: ['$text', INITIAL] }, regex: COUNTER.source } } },
      in: {
        $cond: [
          { $and: ['$$found', isCurrent] },
          { $mergeObjects: ['$$ROOT', { version: randomUUID(), text }] },
          '$$ROOT',
        ],
      },
    },
  };
}
