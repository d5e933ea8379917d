import type { SqlLink } from '../../../spi/server-link.js';
import { listenFunction, tellFunction } from './notify-functions.js';
import { push } from './push.js';
import { definitionOf, DIALECTS, type Routine } from './routine.js';
import { QueueState, type QueueNames } from './state.js';
import { step } from './step.js';
import { MESSAGES, NOTES, OUTBOX, QUEUES } from './tables.js';

/** Where the tables and routines are. */
export type Place = Pick<SqlLink, 'kind' | 'nameOf'>;

/** Something that a database has to have, besides tables. */
export interface QueueRoutine {
  /** Full and quoted. */
  readonly name: string;
  readonly definition: string;
  /** A statement that works when it is there, and does nothing. */
  readonly trial: string;
}

export const QUEUE_TABLES = [QUEUES, MESSAGES, NOTES, OUTBOX] as const;

/** A release that changes a routine brings the next number, and leaves the old one to others. */
const PARTS = {
  push: 'queue_push_v2',
  step: 'queue_step_v2',
  listen: 'queue_listen_v1',
  tell: 'queue_tell_v1',
} as const;

export function queueNames({ nameOf }: Place): QueueNames {
  return {
    queues: nameOf(QUEUES.part),
    messages: nameOf(MESSAGES.part),
    notes: nameOf(NOTES.part),
    outbox: nameOf(OUTBOX.part),
    listen: nameOf(PARTS.listen),
    tell: nameOf(PARTS.tell),
  };
}

/** A routine that processes call. */
export interface QueueCall extends Omit<QueueRoutine, 'definition'> {
  /** The number of parameters before the JSON document. */
  readonly arity: number;
}

export type Verb = 'push' | 'step';

/** The current routines. */
export function queueSteps(place: Place): Readonly<Record<Verb, QueueRoutine & QueueCall>> {
  const sql = DIALECTS[place.kind];
  const state = new QueueState(sql, queueNames(place));
  const made = (part: string, routine: Routine): QueueRoutine & QueueCall => ({
    ...callOf(place, part, routine),
    definition: definitionOf(sql, place.nameOf(part), routine),
  });
  return { push: made(PARTS.push, push(state)), step: made(PARTS.step, step(state)) };
}

/** The routines of a database that has not been migrated. They take the leading parameters of the current ones. */
export function version1Steps(place: Place): Readonly<Record<Verb, QueueCall>> {
  const state = new QueueState(DIALECTS[place.kind], queueNames(place));
  return {
    push: callOf(place, 'queue_push_v1', push(state), 7),
    step: callOf(place, 'queue_step_v1', step(state), 15),
  };
}

function callOf({ kind, nameOf }: Place, part: string, { parameters }: Routine, arity?: number): QueueCall {
  const name = nameOf(part);
  // with an empty queue name, a routine does nothing
  const given = Object.values(parameters)
    .slice(0, arity)
    .map((type) => (type === 'number' ? '0' : "''"));
  const trial = `${kind === 'postgres' ? 'SELECT' : 'CALL'} ${name}(${given.join(', ')}, '[]')`;
  return { name, trial, arity: given.length };
}

/** Those that the steps need themselves come first. */
export function queueRoutines(place: Place): readonly QueueRoutine[] {
  const steps = Object.values(queueSteps(place));
  if (place.kind === 'mysql') return steps;
  const names = queueNames(place);
  return [
    {
      name: names.listen,
      definition: listenFunction(names),
      trial: `SELECT ${names.listen}('', '', 0, 0)`,
    },
    { name: names.tell, definition: tellFunction(names), trial: `SELECT ${names.tell}('', 0, 0)` },
    ...steps,
  ];
}

/** Everything that queues need in a database, statement by statement; harmless where it is there already. */
export function queueDefinitions(place: Place): readonly string[] {
  const tables = QUEUE_TABLES.map(
    ({ part, columns }) => `CREATE TABLE IF NOT EXISTS ${place.nameOf(part)} (${columns[place.kind]})`,
  );
  return [...tables, ...queueRoutines(place).map(({ definition }) => definition)];
}
