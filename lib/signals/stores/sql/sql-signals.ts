import { randomBytes } from 'node:crypto';
import { settledWithin } from '../../../common/timeouts.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { Clock } from '../../../common/clock.js';
import type { ChannelSubscription, MessageListener, SqlLink } from '../../../spi/server-link.js';
import type { Address } from '../../letter.js';
import type { Posting, Reception, SignalServer, Visit } from '../../signal-server.js';
import { AskingPace } from './asking-pace.js';
import { Ear } from './ear.js';
import { Mailroom, type At } from './mailroom.js';
import { PostOffice } from './post-office.js';
import { unsealed } from './sealed.js';

/** Whoever has not heard its own message by then asks. */
const ECHO_MS = 1_000;
/** A listener that asks for itself, and a sender that does, need a few turns. */
const SLOWEST_ANSWER_MS = 2_000;

/**
 * Signals in tables. A letter is in the box of each listener until that has answered, so whatever is lost on the way is found
 * there; PostgreSQL tells of it as well. Where nobody can be told anything, listeners and senders ask.
 *
 * A step is a few statements, and each of these is a transaction. What is remembered is written before it is looked who waits,
 * and who begins to wait is written before it is looked what is remembered: so one of them sees the other.
 */
export class SqlSignals implements SignalServer {
  readonly address: Address;
  readonly slowestAnswerMs = SLOWEST_ANSWER_MS;
  readonly collect: (() => Promise<readonly string[]>) | undefined;
  private readonly letters: ChannelSubscription;
  private readonly pace: AskingPace;
  private readonly ear: Ear;
  private readonly office: PostOffice;
  private visits = 0;
  private visiting: Promise<unknown> = Promise.resolve();

  private constructor(
    link: SqlLink,
    private readonly room: Mailroom,
    prefix: string,
    clock: Clock,
    mail: MessageListener,
    isMute: boolean,
  ) {
    this.letters = link.listen({
      receive: (text) => {
        this.pace.told();
        mail.receive(unsealed(text));
      },
      missed: () => mail.missed(),
    });
    const { channel, mark } = this.letters;
    const own = { channel: '', mark: `${prefix}:${randomBytes(12).toString('base64url')}` };
    this.address = isMute ? own : { channel, mark };
    this.pace = new AskingPace(isMute, clock);
    this.ear = new Ear(room, prefix, this.address, clock);
    this.office = new PostOffice(room, prefix, this.address);
    this.collect = isMute ? () => this.office.collect() : undefined;
  }

  static async open(link: SqlLink, prefix: string, clock: Clock, mail: MessageListener): Promise<SqlSignals> {
    const room = await Mailroom.open(link);
    return new SqlSignals(link, room, prefix, clock, mail, !(await hearsItself(link, room, clock)));
  }

  /** One after the other, also when a caller has given up: a late statement of one could undo what the next has written. */
  visit(visit: Visit): Promise<Reception> {
    const turn = ++this.visits;
    const reception = this.visiting.then(() => {
      if (turn === this.visits) return this.visitNow(visit);
      throw new BackendError('a newer subscription update superseded this one', 'denied');
    });
    this.visiting = reception.catch(() => undefined);
    return reception;
  }

  private async visitNow({
    listener,
    leaseMs,
    wantsLetters,
    looks,
    left,
    answers,
  }: Visit): Promise<Reception> {
    const { ear, pace, room } = this;
    room.count();
    if (answers.length > 0) await ear.answer(listener, answers);
    const isAsking = wantsLetters || pace.isDeaf;
    if (leaseMs === 0) {
      // what came too late is answered all the same: its sender waits for that
      const late = isAsking ? await ear.letters() : [];
      await ear.leave();
      return { wasKnown: true, letters: late, found: [] };
    }
    const wasKnown = await ear.stay(listener, leaseMs);
    if (left.length > 0) await ear.end(left);
    const names = looks.map(({ name }) => name);
    const known = names.length > 0 ? await ear.begin(names) : new Set<string>();
    const letters = isAsking ? await ear.letters() : [];
    const kept = await ear.remembered(looks);
    return {
      wasKnown,
      letters,
      found: names.map((name) => ({ isNew: !known.has(name), kept: kept.get(name) ?? [] })),
      againMs: pace.nextMs(names.length > 0, letters.length > 0),
    };
  }

  post(posting: Posting): Promise<readonly string[]> {
    this.room.count();
    return this.office.post(posting);
  }

  take(id: string, taker: string): Promise<'mine' | 'gone' | 'nobody'> {
    return this.office.take(id, taker);
  }

  close(): void {
    this.letters.close();
  }
}

/** A channel proves nothing: a pooler in between may look like the server, and then nobody hears what is told there. */
async function hearsItself(link: SqlLink, room: Mailroom, clock: Clock): Promise<boolean> {
  let hear = (): void => undefined;
  const heard = new Promise<void>((resolve) => {
    hear = resolve;
  });
  const letters = link.listen({ receive: () => hear(), missed: () => undefined });
  const { channel, mark } = letters;
  try {
    if (channel === '') return false;
    const tell = (at: At): string => `pg_notify(${at(channel)}, ${at(mark)})`;
    await room.ask('listen to signals', (at) => `SELECT CASE WHEN ${tell(at)} IS NULL THEN '' ELSE '' END`);
    return await settledWithin(clock, ECHO_MS, heard);
  } finally {
    letters.close();
  }
}
