/** The names, versions and definitions of all queue tables and routines. */
import { tableText } from '../feature-table.js';
import { DIALECTS } from '../../dialect.js';
import type { SqlLink } from '../../../spi/server-link.js';
import { listenFunction, tellFunction } from './notify-functions.js';
import { push } from './push.js';
import { definitionOf, type Routine } from './routine.js';
import { QueueState, type QueueNames } from './state.js';
import { step } from './step.js';
import { MESSAGES, NOTES, OUTBOX, QUEUES } from './tables.js';

export type SqlNamespace = Pick<SqlLink, 'kind' | 'nameOf'>;

export interface QueueRoutine {
  /** Qualified and quoted. */
  readonly name: string;
  readonly definition: string;
  /** A statement without effect that succeeds if the routine exists. */
  readonly probeSql: string;
}

export const QUEUE_TABLES = [QUEUES, MESSAGES, NOTES, OUTBOX] as const;

/** A changed routine gets the next version, and the old one stays for older releases. */
const PARTS = {
  push: 'queue_push_v2',
  step: 'queue_step_v2',
  listen: 'queue_listen_v1',
  tell: 'queue_tell_v1',
} as const;

export function queueNames({ nameOf }: SqlNamespace): QueueNames {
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

export type RoutineKind = 'push' | 'step';

/** The current routines. */
export function currentCalls(
  namespace: SqlNamespace,
): Readonly<Record<RoutineKind, QueueRoutine & QueueCall>> {
  const sql = DIALECTS[namespace.kind];
  const state = new QueueState(sql, queueNames(namespace));
  const define = (part: string, routine: Routine): QueueRoutine & QueueCall => ({
    ...callOf(namespace, part, routine),
    definition: definitionOf(sql, namespace.nameOf(part), routine),
  });
  return { push: define(PARTS.push, push(state)), step: define(PARTS.step, step(state)) };
}

/** The routines of a database that has not been migrated. They take the leading parameters of the current ones. */
export function version1Calls(namespace: SqlNamespace): Readonly<Record<RoutineKind, QueueCall>> {
  const state = new QueueState(DIALECTS[namespace.kind], queueNames(namespace));
  return {
    push: callOf(namespace, 'queue_push_v1', push(state), 7),
    step: callOf(namespace, 'queue_step_v1', step(state), 15),
  };
}

function callOf(
  { kind, nameOf }: SqlNamespace,
  part: string,
  { parameters }: Routine,
  arity?: number,
): QueueCall {
  const name = nameOf(part);
  // with an empty queue name, a routine does nothing
  const given = Object.values(parameters)
    .slice(0, arity)
    .map((type) => (type === 'number' ? '0' : "''"));
  const probeSql = `${kind === 'postgres' ? 'SELECT' : 'CALL'} ${name}(${given.join(', ')}, '[]')`;
  return { name, probeSql, arity: given.length };
}

/** Returns the routines in dependency order. */
export function queueRoutines(namespace: SqlNamespace): readonly QueueRoutine[] {
  const steps = Object.values(currentCalls(namespace));
  if (namespace.kind === 'mysql') return steps;
  const names = queueNames(namespace);
  return [
    {
      name: names.listen,
      definition: listenFunction(names),
      probeSql: `SELECT ${names.listen}('', '', 0, 0)`,
    },
    { name: names.tell, definition: tellFunction(names), probeSql: `SELECT ${names.tell}('', 0, 0)` },
    ...steps,
  ];
}

/** Returns idempotent statements that create the whole queue schema. */
export function queueDefinitions(namespace: SqlNamespace): readonly string[] {
  const tables = QUEUE_TABLES.map((table) => tableText(namespace.nameOf(table.part), table, namespace.kind));
  return [...tables, ...queueRoutines(namespace).map(({ definition }) => definition)];
}
