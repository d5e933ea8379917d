/** Validates the shape of an admin action. */
import { InvalidActionError } from '../http/request-errors.js';
import type { ConsoleAction } from '../state.js';

const MAX_TEXT_LENGTH = 1_000;
/** Leaves room for indentation; the job's own limit applies to the parsed value. */
const MAX_DATA_LENGTH = 50_000;
const MAX_SELECTION = 100;

interface Field {
  readonly expected: string;
  accepts(value: unknown): boolean;
}

type Fields = Readonly<Record<string, Field>>;

function text(maxLength: number): Field {
  return {
    expected: `a string of 1 to ${maxLength} characters`,
    accepts: (value) => typeof value === 'string' && value !== '' && value.length <= maxLength,
  };
}

function optional(field: Field): Field {
  return { ...field, accepts: (value) => value === undefined || field.accepts(value) };
}

const TEXT = text(MAX_TEXT_LENGTH);
const LIST: Field = {
  expected: `1 to ${MAX_SELECTION} strings of 1 to ${MAX_TEXT_LENGTH} characters`,
  accepts: (value) =>
    Array.isArray(value) &&
    value.length > 0 &&
    value.length <= MAX_SELECTION &&
    value.every((one) => TEXT.accepts(one)),
};
const FLAG = optional({ expected: 'true or false', accepts: (value) => typeof value === 'boolean' });
const INTEGER = optional({
  expected: 'a positive integer',
  accepts: (value) => Number.isSafeInteger(value) && Number(value) > 0,
});
const FENCE = optional({
  expected: 'a fencing token as a string of digits',
  accepts: (value) => typeof value === 'string' && /^\d{1,30}$/.test(value),
});

const JOB: Fields = { job: TEXT, version: optional(TEXT) };
const JOBS: Fields = { jobs: LIST, versions: optional(LIST) };
const SCHEDULE: Fields = {
  cron: optional(TEXT),
  timeZone: optional(TEXT),
  every: optional(TEXT),
  at: optional(TEXT),
};
const QUEUE: Fields = { queue: TEXT };
const MESSAGE: Fields = { ...QUEUE, id: TEXT };

/** The first field of each action names its target. */
const FIELDS: Readonly<Record<ConsoleAction['type'], Fields>> = {
  'release-lock': { key: TEXT, fence: FENCE },
  'resign-leader': { group: TEXT, fence: FENCE },
  'trigger-job': JOB,
  'pause-job': JOB,
  'resume-job': JOB,
  'delete-job': JOB,
  'create-job': { job: TEXT, handler: TEXT, ...SCHEDULE, data: optional(text(MAX_DATA_LENGTH)) },
  'reschedule-job': { ...JOB, ...SCHEDULE },
  'reset-schedule': JOB,
  'pause-jobs': JOBS,
  'resume-jobs': JOBS,
  'cancel-run': { run: TEXT },
  'rerun-tick': { run: TEXT, ifLast: FLAG },
  'rerun-ticks': { runs: LIST, ifLast: FLAG },
  'reject-message': MESSAGE,
  'retry-dead-letter': MESSAGE,
  'delete-dead-letter': MESSAGE,
  'redrive-queue': { ...QUEUE, max: INTEGER, untilMs: INTEGER },
  'purge-dead-letters': { ...QUEUE, max: INTEGER, untilMs: INTEGER },
  'purge-queue': QUEUE,
  'pause-queue': QUEUE,
  'resume-queue': QUEUE,
};
/** The words for fields whose name takes no "a". */
const WORDS: Readonly<Record<string, string>> = {
  id: 'a message id',
  ...Object.fromEntries(['jobs', 'runs', 'versions', 'ifLast', 'untilMs'].map((name) => [name, name])),
};

/** An action on one target. */
export type SingleAction = Exclude<ConsoleAction, { readonly jobs: unknown } | { readonly runs: unknown }>;

/**
 * Returns the action without unknown fields.
 *
 * @throws InvalidActionError if it is malformed
 */
export function parseAction(body: unknown): ConsoleAction {
  const given = (typeof body === 'object' && body !== null ? body : {}) as Readonly<Record<string, unknown>>;
  const [type, fields] = Object.entries(FIELDS).find(([known]) => known === given['type']) ?? [];
  if (!fields)
    throw new InvalidActionError(`Unknown action; expected one of ${Object.keys(FIELDS).join(', ')}.`);
  const action: Record<string, unknown> = { type };
  for (const [name, field] of Object.entries(fields)) {
    const value = given[name];
    if (!field.accepts(value))
      throw new InvalidActionError(`${type} needs ${WORDS[name] ?? `a ${name}`}: ${field.expected}.`);
    if (value !== undefined) action[name] = value;
  }
  const parsed = action as ConsoleAction;
  if ('versions' in parsed && parsed.versions?.length !== parsed.jobs.length)
    throw new InvalidActionError(`${type} needs one version for each job.`);
  return parsed;
}

/** The key, group, job, run or queue. */
export function subjectOf(action: SingleAction): string {
  const [field = ''] = Object.keys(FIELDS[action.type]);
  return String(Reflect.get(action, field));
}
