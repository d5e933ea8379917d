import { BackendError } from '../../../spi/backend-error.js';
import type { RenewOutcome } from '../../../spi/lock-backend.js';
import type { ChannelSubscription, RedisLink } from '../../../spi/server-link.js';
import { isDead, queueOf } from '../../queue-name.js';
import type {
  Arrival,
  Arrived,
  DeadLetterQuery,
  Delivery,
  Keeping,
  QueueCounts,
  QueueEar,
  QueueRules,
  QueueStore,
  RetryOutcome,
  Served,
  Service,
  StepMark,
  StoredDeadLetterPage,
} from '../../queue-store.js';
import {
  deadLetterPage,
  decodeCursor,
  decodeDeadLettered,
  decodeDeath,
  decodePayload,
  encodeCause,
  encodePayload,
} from '../../stored-format.js';
import { scripts } from './scripts.generated.js';

const pushScript = [scripts.pushOne, scripts.state, scripts.step, scripts.push].join('\n');
const serveScript = [
  scripts.drain,
  scripts.state,
  scripts.step,
  scripts.retention,
  scripts.bury,
  scripts.serve,
].join('\n');
const keepScript = [scripts.drain, scripts.state, scripts.keep].join('\n');
const pauseScript = [scripts.drain, scripts.state, scripts.pause].join('\n');
const countScript = [scripts.state, scripts.retention, scripts.count].join('\n');
const purgeScript = [scripts.state, scripts.retention, scripts.purge].join('\n');
const deadLetterPrelude = [scripts.state, scripts.retention, scripts.reclaim].join('\n');
const redriveScript = [deadLetterPrelude, scripts.redrive].join('\n');
const listDeadScript = [deadLetterPrelude, scripts.listDead].join('\n');
const deleteDeadScript = [deadLetterPrelude, scripts.deleteDead].join('\n');

/** Values for each message that a script tells of. */
const PER_DELIVERY = 5;

/** Queues on a Redis server; `state.lua` has the format. */
export class RedisQueues implements QueueStore {
  private readonly letters: ChannelSubscription;
  /** One step after another is on the same queue. */
  private latest: { readonly queue: string; readonly keys: readonly string[] } = { queue: '', keys: [] };

  constructor(
    private readonly link: RedisLink,
    private readonly prefix: string,
    ear: QueueEar,
  ) {
    this.letters = link.listen({
      receive: (message) => this.hear(message, ear),
      missed: () => ear.wakeAll(),
    });
  }

  async push(
    { sender, number }: StepMark,
    { name, maxLength, newestFirst }: QueueRules,
    batches: readonly (readonly Arrival[])[],
  ): Promise<readonly (readonly Arrived[] | 'full')[]> {
    const given = [sender, String(number), limit(maxLength), newestFirst ? '-' : ''];
    for (const batch of batches) {
      given.push(String(batch.length));
      for (const arrival of batch) given.push(arrival.id, optionsOf(arrival), encodePayload(arrival));
    }
    const keys = this.keysOf(name);
    const what = `push to the queue ${name}`;
    const answer = await this.link.run({
      what,
      script: pushScript,
      keys,
      given,
      replicated: true,
      tells: true,
    });
    refuseLate(answer);
    return arrivedBy(String(answer), batches);
  }

  async serve({ sender, number }: StepMark, rules: QueueRules, service: Service): Promise<Served> {
    const { endings, take, visibilityMs, waits, lookMs, byHand, seen, leaves } = service;
    const { name } = rules;
    const ear = `${this.letters.channel}|${this.letters.mark}${name}`;
    // the nodes of a cluster pass all that is published on to each other
    const hand = byHand && !this.link.isDivided ? `#${sender}|${visibilityMs}` : '';
    const given = [
      sender,
      String(number),
      limit(rules.maxDeliveries),
      limit(rules.maxDead),
      limit(rules.keepDeadMs),
      String(take),
      String(visibilityMs),
      waits || leaves ? ear + hand : '',
      leaves ? '' : String(lookMs),
      seen,
      limit(service.maxBytes ?? Infinity),
    ];
    for (const ending of endings) {
      const { how, id, fence, delayMs } = ending;
      given.push(how, id, fence, (how === 'nack' ? `${delayMs},` : '') + encodeCause(ending));
    }
    const what = `${take > 0 ? 'take from' : 'settle a message of'} the queue ${name}`;
    const reply = await this.run(what, serveScript, name, given, endings.length > 0);
    refuseLate(reply);
    return servedBy(reply as readonly string[]);
  }

  async keep(deliveries: readonly Keeping[]): Promise<readonly RenewOutcome[]> {
    const queues = [...new Set(deliveries.map(({ queue }) => queue))];
    const given = deliveries.flatMap(({ queue, id, fence, visibilityMs }) => [
      String(queues.indexOf(queue) + 1),
      id,
      fence,
      String(visibilityMs),
    ]);
    const step = { what: 'renew visibility timeouts', script: keepScript, given };
    const answer = await this.link.run({ ...step, keys: queues.flatMap((queue) => this.keysOf(queue)) });
    return Array.from(String(answer), (sign) => (sign === '1' ? 'renewed' : 'gone'));
  }

  serverOf(queue: string): unknown {
    return this.link.isDivided ? queue : undefined;
  }

  async pause(queue: string, paused: boolean): Promise<void> {
    const what = `${paused ? 'pause' : 'resume'} the queue ${queue}`;
    await this.run(what, pauseScript, queue, [paused ? '1' : '0'], true);
  }

  async count(queue: string): Promise<QueueCounts> {
    const reply = await this.run(`inspect the queue ${queue}`, countScript, queue, []);
    const facts = reply as readonly unknown[];
    const [inside = 0, delayed = 0, inFlight = 0, dead = 0, paused = 0, oldestAgeMs = 0] = facts.map(Number);
    const waiting = inside - delayed - inFlight;
    const counts = { waiting, delayed, inFlight, dead, paused: paused === 1 };
    return facts[5] === '' ? counts : { ...counts, oldestAgeMs };
  }

  async *names(): AsyncGenerator<readonly string[]> {
    const [beginning, ending] = [`{${this.prefix}:`, '}:queue'];
    for await (const names of this.link.names(beginning, ending))
      yield names.map((name) => name.slice(beginning.length, -ending.length));
  }

  async redrive({ name, maxLength, newestFirst }: QueueRules, most: number): Promise<number> {
    const given = [String(most), limit(maxLength), newestFirst ? '-' : ''];
    return Number(await this.run(`redrive the queue ${name}`, redriveScript, name, given, true));
  }

  async listDead(queue: string, query: DeadLetterQuery): Promise<StoredDeadLetterPage> {
    const after = decodeCursor(query.after);
    const given = [String(query.limit), limit(query.maxBytes), after?.place ?? '', after?.id ?? ''];
    const reply = await this.run(`list the dead letters of the queue ${queue}`, listDeadScript, queue, given);
    const [nowMs, place, ...fields] = reply as readonly string[];
    const letters: Delivery[] = [];
    for (let at = 0; at < fields.length; at += 3) {
      const [id = '', key = '', message = ''] = fields.slice(at, at + 3);
      letters.push(deliveryOf(id, '0', '0', key, message, Number(nowMs)));
    }
    const last = letters.at(-1);
    return deadLetterPage(letters, place && last ? { place, id: last.id } : undefined);
  }

  async retryDead({ name, maxLength, newestFirst }: QueueRules, id: string): Promise<RetryOutcome> {
    const given = ['1', limit(maxLength), newestFirst ? '-' : '', id];
    const moved = Number(
      await this.run(`retry a dead letter of the queue ${name}`, redriveScript, name, given, true),
    );
    if (moved < 0) return 'full';
    return moved > 0 ? 'retried' : 'missing';
  }

  async deleteDead(queue: string, id: string): Promise<boolean> {
    return (
      Number(await this.run(`delete a dead letter of the queue ${queue}`, deleteDeadScript, queue, [id])) > 0
    );
  }

  async purge(queue: string, most: number): Promise<number> {
    return Number(await this.run(`purge the queue ${queue}`, purgeScript, queue, [String(most)]));
  }

  close(): void {
    this.letters.close();
  }

  /** @param message `name#…`, or with a message of that queue `name#=visibility|fence|id|…` */
  private hear(message: string, ear: QueueEar): void {
    const end = message.indexOf('#');
    const queue = message.slice(0, end);
    if (message[end + 1] !== '=') return ear.wake(queue);
    const behindMs = message.indexOf('|', end);
    const behindFence = message.indexOf('|', behindMs + 1);
    const behindId = message.indexOf('|', behindFence + 1);
    const fence = message.slice(behindMs + 1, behindFence);
    const id = message.slice(behindFence + 1, behindId);
    const delivery = deliveryOf(id, fence, '1', '', message.slice(behindId + 1), 0);
    ear.hand(queue, delivery, Number(message.slice(end + 2, behindMs)));
  }

  private run(
    what: string,
    script: string,
    queue: string,
    given: readonly string[],
    replicated = false,
  ): Promise<unknown> {
    return this.link.run({ what, script, keys: this.keysOf(queue), given, replicated });
  }

  /**
   * In a cluster there is one more, which is never there: while the keys of a queue are being moved, no step sees but a part
   * of them, because the server refuses those who ask for one that is missing.
   */
  private keysOf(queue: string): readonly string[] {
    if (queue !== this.latest.queue) this.latest = { queue, keys: this.makeKeysOf(queue) };
    return this.latest.keys;
  }

  private makeKeysOf(queue: string): readonly string[] {
    const tag = `{${this.prefix}:${queueOf(queue)}}`;
    const name = `${tag}:${isDead(queue) ? 'dead' : 'queue'}`;
    return this.link.isDivided ? [name, `${tag}:nothing`] : [name];
  }
}

function limit(most: number): string {
  return most === Infinity ? '' : String(most);
}

function optionsOf({ key, priority, delayMs, ttlMs, dedupe }: Arrival): string {
  if (key === '' && priority === 0 && delayMs === 0 && ttlMs === Infinity && !dedupe) return '';
  const delay = delayMs === 0 ? '' : delayMs;
  return `${priority}|${delay}|${limit(ttlMs)}|${dedupe?.ttlMs ?? ''}|${dedupe?.id ?? ''}|${key}`;
}

function refuseLate(answer: unknown): void {
  if (answer === 'late')
    throw new BackendError(
      'Redis rejected an out-of-order request: a newer one was already applied.',
      'denied',
    );
}

/** @param answer only what is out of the ordinary, as `3 <id> 7 full`, by the number of the message */
function arrivedBy(
  answer: string,
  batches: readonly (readonly Arrival[])[],
): (readonly Arrived[] | 'full')[] {
  if (answer === '') return batches.map((batch) => batch.map(({ id }) => ({ id, duplicate: false })));
  const notes = new Map<number, string>();
  const words = answer.split(' ');
  for (let at = 0; at < words.length; at += 2) notes.set(Number(words[at]), words[at + 1] ?? '');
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

function servedBy(reply: readonly string[]): Served {
  const [ended = '', next = '', stuck = '0', now = '0', last = '0', more = '', buried = ''] = reply;
  const taken: Delivery[] = [];
  for (let at = 7; at < reply.length; at += PER_DELIVERY) {
    const [id = '', fence = '', deliveries = '', key = '', message = ''] = reply.slice(at, at + PER_DELIVERY);
    taken.push(deliveryOf(id, fence, deliveries, key, message, Number(now)));
  }
  return {
    ended: Array.from(ended, (sign) => sign === '1'),
    taken,
    nextMs: next === '' ? Infinity : Number(next),
    stuck: Number(stuck),
    more: more === '1',
    deadLettered: decodeDeadLettered(buried),
    last,
  };
}

/** @param message what is in `messages` */
function deliveryOf(
  id: string,
  fence: string,
  deliveries: string,
  key: string,
  message: string,
  nowMs: number,
): Delivery {
  const behindEnd = message.indexOf('|') + 1;
  const behindDeath = message.indexOf('|', behindEnd) + 1;
  const death = decodeDeath(message.slice(behindEnd, behindDeath - 1), nowMs);
  const { data, metadata } = decodePayload(message.slice(behindDeath));
  return {
    id,
    fence,
    key,
    data,
    deliveries: Number(deliveries),
    ...(metadata !== undefined && { metadata }),
    ...(deliveries.startsWith('0') && { afterTimeout: true }),
    ...death,
  };
}
