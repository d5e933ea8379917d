import { createHash } from 'node:crypto';
import { BackendError } from '../../seam/backend-error.js';
import type { RenewOutcome } from '../../seam/lock-backend.js';
import type { Letterbox, SqlLink } from '../../seam/server-link.js';
import { deadOf, isDead } from '../queue-name.js';
import type {
  Arrival,
  Arrived,
  Death,
  Delivery,
  Keeping,
  QueueCounts,
  QueueEar,
  QueueRules,
  QueueStore,
  Served,
  Service,
  StepMark,
} from '../queue-store.js';
import { QueueRoutines, type Given } from './queue-routines.js';

const NO_STEP: StepMark = { sender: '', number: 0 };
/** Where nobody tells those who wait: how often a queue is asked for at first, and after a while. */
const FIRST_POLL_MS = 10;
const LONGEST_POLL_MS = 250;
/** More than any number of messages, and longer than any time. */
const NO_LIMIT = 1e15;

/** A step on a queue, as its routine takes it. */
interface Job {
  readonly rules?: QueueRules;
  readonly take?: number;
  readonly visibilityMs?: number;
  readonly ear?: string;
  readonly lookMs?: number;
  readonly endings?: readonly Given[][];
}

interface Done extends Served {
  /** How many were taken, removed or put back. */
  readonly count: number;
}

/** Queues in tables of a database; `tables.ts` has the format. */
export class SqlQueues implements QueueStore {
  private readonly letters: Letterbox;
  private readonly routines: QueueRoutines;
  /** By queue, where nobody tells: when it is asked for again. */
  private readonly pollsMs = new Map<string, number>();

  constructor(
    link: SqlLink,
    private readonly prefix: string,
    private readonly ear: QueueEar,
  ) {
    this.routines = new QueueRoutines(link);
    this.letters = link.listen({
      // behind the name is what tells one message from the next
      receive: (message) => ear.wake(message.slice(0, message.indexOf('#'))),
      missed: () => ear.wakeAll(),
    });
  }

  open(): Promise<void> {
    return this.routines.open();
  }

  async push(
    mark: StepMark,
    { name, maxLength, newestFirst }: QueueRules,
    batches: readonly (readonly Arrival[])[],
  ): Promise<readonly (readonly Arrived[] | 'full')[]> {
    const rows = batches.flatMap((batch, nth) => {
      const marked = batch.filter(({ dedupe }) => dedupe).length;
      return batch.map((arrival) => [nth, batch.length, marked, ...fieldsOf(arrival)]);
    });
    const given = [...this.startOf(name, mark), limit(maxLength), newestFirst ? -1 : 1, rows.length];
    const [answer = ''] = await this.routines.call('push', `push to the queue ${name}`, given, rows);
    refuseLate(answer);
    this.tellOwn(name);
    return arrivedBy(answer, batches);
  }

  async serve(mark: StepMark, rules: QueueRules, service: Service): Promise<Served> {
    const { take, visibilityMs, waits, lookMs } = service;
    const { name } = rules;
    const { channel } = this.letters;
    const ear = waits && channel !== '' ? `${channel}|${this.letters.mark}${name}` : '';
    const endings = service.endings.map(({ how, id, fence, delayMs, reason }) => [
      how,
      id,
      Number(fence),
      micros(delayMs),
      encodeURIComponent(reason),
    ]);
    const what = `${take > 0 ? 'take from' : 'settle a message of'} the queue ${name}`;
    const served = await this.step(
      'serve',
      what,
      name,
      { rules, take, visibilityMs, ear, lookMs, endings },
      mark,
    );
    return channel === '' && waits ? { ...served, nextMs: this.pollAfter(name, served, take) } : served;
  }

  async keep(deliveries: readonly Keeping[]): Promise<readonly RenewOutcome[]> {
    const outcomes: RenewOutcome[] = [];
    for (const { queue, id, fence, visibilityMs } of deliveries) {
      const endings = [['keep', id, Number(fence), micros(visibilityMs), '']];
      const { ended } = await this.step('keep', `renew a visibility timeout in the queue ${queue}`, queue, {
        endings,
      });
      outcomes.push(ended[0] ? 'renewed' : 'gone');
    }
    return outcomes;
  }

  serverOf(queue: string): unknown {
    return queue;
  }

  async pause(queue: string, paused: boolean): Promise<void> {
    const job = paused ? 'pause' : 'resume';
    await this.step(job, `${job} the queue ${queue}`, queue, {});
    if (!paused) this.tellOwn(queue);
  }

  count(queue: string): Promise<QueueCounts> {
    return this.routines.count(`inspect the queue ${queue}`, this.nameOf(queue), this.nameOf(deadOf(queue)));
  }

  async *names(): AsyncGenerator<readonly string[]> {
    const ours = this.nameOf('');
    for await (const page of this.routines.namesOf('list the queues', ours))
      yield page.map((name) => name.slice(ours.length)).filter((name) => !isDead(name));
  }

  async redrive(rules: QueueRules, most: number): Promise<number> {
    const { name } = rules;
    const { count } = await this.step('redrive', `redrive the queue ${name}`, name, { rules, take: most });
    this.tellOwn(name);
    return count;
  }

  async purge(queue: string, most: number): Promise<number> {
    return (await this.step('purge', `purge the queue ${queue}`, queue, { take: most })).count;
  }

  close(): void {
    this.letters.close();
  }

  private async step(
    job: string,
    what: string,
    queue: string,
    { rules, take = 0, visibilityMs = 0, ear = '', lookMs = 0, endings = [] }: Job,
    mark = NO_STEP,
  ): Promise<Done> {
    const given = [
      ...this.startOf(queue, mark),
      job,
      limit(rules?.maxDeliveries),
      limit(rules?.maxDead),
      micros(rules?.keepDeadMs ?? Infinity),
      take,
      micros(visibilityMs),
      limit(rules?.maxLength),
      rules?.newestFirst ? -1 : 1,
      ear,
      micros(lookMs),
      endings.length,
    ];
    const rows = await this.routines.call('step', what, given, endings);
    refuseLate(rows[0]);
    return doneBy(rows);
  }

  private startOf(queue: string, { sender, number }: StepMark): readonly Given[] {
    return [this.nameOf(queue), isDead(queue) ? '' : this.nameOf(deadOf(queue)), sender, number];
  }

  private nameOf(queue: string): string {
    return `${this.prefix}:${queue}`;
  }

  /** Whom the server cannot tell may at least be in this process. */
  private tellOwn(queue: string): void {
    if (this.letters.channel !== '') return;
    this.pollsMs.delete(queue);
    this.ear.wake(queue);
  }

  /** More and more seldom, as long as nothing comes. */
  private pollAfter(queue: string, { taken, nextMs }: Served, wanted: number): number {
    const pollMs = taken.length > 0 ? FIRST_POLL_MS : (this.pollsMs.get(queue) ?? FIRST_POLL_MS);
    if (taken.length < wanted) this.pollsMs.set(queue, Math.min(1.5 * pollMs, LONGEST_POLL_MS));
    return Math.min(nextMs, pollMs);
  }
}

function limit(most = Infinity): number {
  return Math.min(most, NO_LIMIT);
}

function micros(ms: number): number {
  return limit(Math.ceil(ms * 1_000));
}

/** Behind the number and the size of its batch, and how many of that have a `dedupe.id`. */
function fieldsOf({ id, data, key, priority, delayMs, ttlMs, dedupe }: Arrival): readonly Given[] {
  const ends = ttlMs === Infinity ? -1 : micros(ttlMs);
  const once = dedupe ? [hashOf('o', dedupe.id), micros(dedupe.ttlMs)] : ['', 0];
  return [id, key && hashOf('k', key), key, priority, micros(delayMs), ends, ...once, ascii(data)];
}

/** Of the same length for all texts. */
function hashOf(letter: string, text: string): string {
  return letter + createHash('sha256').update(text).digest('base64url').slice(0, 27);
}

/** The same JSON: every database keeps that as it is, whatever its encoding. */
function ascii(json: string): string {
  return json.replace(/[\u0080-\uffff]/g, (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

function refuseLate(answer: string | undefined): void {
  if (answer === 'late')
    throw new BackendError(
      'The database rejected an out-of-order request: a newer one was already applied.',
      'denied',
    );
}

/** @param answer only what is out of the ordinary, as `3 <id> 7 full`, by the number of the message */
function arrivedBy(
  answer: string,
  batches: readonly (readonly Arrival[])[],
): (readonly Arrived[] | 'full')[] {
  const notes = new Map<number, string>();
  const words = answer.split(' ');
  for (let at = 0; at + 1 < words.length; at += 2) notes.set(Number(words[at]), words[at + 1] ?? '');
  let first = 0;
  return batches.map((batch) => {
    const from = first;
    first += batch.length;
    if (notes.get(from) === 'full') return 'full';
    return batch.map(({ id }, nth) => {
      const earlier = notes.get(from + nth);
      return { id: earlier ?? id, duplicate: earlier !== undefined };
    });
  });
}

function doneBy(rows: readonly string[]): Done {
  const [dueUs = 0, stuck = 0, nowUs = 0, count = 0] = (rows[0] ?? '').slice(1).split(' ').map(Number);
  const ended = (rows[0] ?? '').split(' ').at(-1) ?? '';
  const taken = rows.slice(1).map((row) => deliveryOf(row, nowUs));
  return {
    ended: Array.from(ended, (sign) => sign === '1'),
    taken: taken.sort((a, b) => Number(a.fence) - Number(b.fence)),
    nextMs: dueUs > Number.MAX_SAFE_INTEGER ? Infinity : Math.max(0, (dueUs - nowUs) / 1_000),
    stuck,
    count,
  };
}

function deliveryOf(row: string, nowUs: number): Delivery {
  const [id = '', fence = '', deliveries = '', key = '', death = ''] = row.split(' ', 5);
  const data = row.slice([id, fence, deliveries, key, death].join(' ').length + 1);
  return { id, fence, key, data, deliveries: Number(deliveries), ...deathOf(death, nowUs) };
}

function deathOf(text: string, nowUs: number): { readonly death?: Death } {
  if (text === '') return {};
  const [atUs = '', deliveries = '', reason = ''] = text.split(',');
  const agoMs = Math.max(0, nowUs - Number(atUs)) / 1_000;
  return { death: { reason: decodeURIComponent(reason), deliveries: Number(deliveries), agoMs } };
}
