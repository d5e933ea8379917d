/** The wording and severity of alerts and conditions. */
import type { Alert, AlertItem, AlertKind, JobCondition, QueueCondition } from '../state.js';
import { count } from './format.js';
import { itemLink, listLink } from './route.js';

export type Tone = 'bad' | 'warn' | 'neutral';

export interface ConditionLabel {
  readonly name: string;
  readonly tone: Tone;
}

/** Worst first. */
export const JOB_LABELS: Readonly<Record<JobCondition, ConditionLabel>> = {
  failed: { name: 'failed', tone: 'bad' },
  missed: { name: 'missed', tone: 'bad' },
  hung: { name: 'hung', tone: 'bad' },
  blocked: { name: 'blocked', tone: 'bad' },
  unhandled: { name: 'no instance', tone: 'warn' },
  overdue: { name: 'overdue', tone: 'warn' },
  running: { name: 'running', tone: 'neutral' },
  paused: { name: 'paused', tone: 'warn' },
  stopped: { name: 'timer stopped', tone: 'warn' },
  scheduled: { name: 'scheduled', tone: 'neutral' },
  finished: { name: 'finished', tone: 'neutral' },
};

/** Worst first. */
export const QUEUE_LABELS: Readonly<Record<QueueCondition, ConditionLabel>> = {
  'no-consumer': { name: 'no consumer', tone: 'bad' },
  stuck: { name: 'stuck message', tone: 'bad' },
  growing: { name: 'growing', tone: 'warn' },
  dead: { name: 'dead letters', tone: 'warn' },
  paused: { name: 'paused', tone: 'warn' },
};

export interface AlertLabel {
  /** The singular and plural, which follow the total. */
  readonly noun: readonly [one: string, many: string];
  readonly tone: Tone;
  /** The list of all items. */
  readonly list: string;
  readonly linkOf: (item: AlertItem) => string;
  /** Describes the count of an item. */
  readonly amountOf?: (count: number) => string;
  /** Precedes the time of an item. */
  readonly event?: string;
}

function jobs(condition: JobCondition): Pick<AlertLabel, 'list' | 'linkOf' | 'tone'> {
  return {
    tone: JOB_LABELS[condition].tone,
    list: listLink('jobs', { condition }),
    linkOf: ({ name }) => itemLink('job', name),
  };
}

function queues(condition: QueueCondition): Omit<AlertLabel, 'noun'> {
  const isDead = condition === 'dead';
  return {
    tone: QUEUE_LABELS[condition].tone,
    list: listLink('queues', { condition }),
    linkOf: ({ name }) => itemLink('queue', name, { state: isDead ? 'dead' : undefined }),
    amountOf: (messages) => count(messages, isDead ? 'message' : 'waiting message'),
    event: 'the oldest from',
  };
}

const LOCKS: Omit<AlertLabel, 'noun'> = {
  tone: 'bad',
  list: listLink('locks', { show: 'stuck' }),
  linkOf: ({ name, lock }) => listLink('locks', { search: lock?.key ?? name }),
  amountOf: (callers) => (callers > 0 ? count(callers, 'waiter') : ''),
};

function section(view: 'instances' | 'leaders' | 'shards' | 'servers'): Pick<AlertLabel, 'list' | 'linkOf'> {
  return {
    list: listLink(view),
    linkOf: ({ name }) => listLink(view, { search: view === 'servers' ? undefined : name }),
  };
}

export const ALERT_LABELS: Readonly<Record<AlertKind, AlertLabel>> = {
  deadlocks: { noun: ['deadlock', 'deadlocks'], ...LOCKS },
  'stuck-locks': { noun: ['stuck lock', 'stuck locks'], ...LOCKS },
  'no-instance': { noun: ['', ''], tone: 'bad', ...section('instances') },
  'failed-jobs': { noun: ['failed job', 'failed jobs'], ...jobs('failed') },
  'missed-runs': {
    noun: ['missed run', 'missed runs'],
    ...jobs('missed'),
    amountOf: (ticks) => (ticks > 1 ? count(ticks, 'tick') : ''),
    event: 'due',
  },
  'hung-runs': {
    noun: ['hung run', 'hung runs'],
    ...jobs('hung'),
    amountOf: (runs) => (runs > 1 ? count(runs, 'run') : ''),
    event: 'started',
  },
  'blocked-jobs': {
    noun: ['blocked job', 'blocked jobs'],
    ...jobs('blocked'),
    amountOf: (ticks) => `${count(ticks, 'tick')} skipped`,
    event: 'the first',
  },
  'no-leader': {
    noun: ['election without a leader', 'elections without a leader'],
    tone: 'bad',
    ...section('leaders'),
  },
  'unowned-shards': {
    noun: ['shard without an owner', 'shards without an owner'],
    tone: 'bad',
    ...section('shards'),
    amountOf: (shards) => count(shards, 'shard'),
  },
  'no-consumer': {
    noun: ['queue without a consumer', 'queues without a consumer'],
    ...queues('no-consumer'),
  },
  'stuck-messages': {
    noun: ['queue with a stuck message', 'queues with a stuck message'],
    ...queues('stuck'),
    event: 'since',
  },
  'unstable-leaders': {
    noun: ['election whose leader keeps changing', 'elections whose leader keeps changing'],
    tone: 'warn',
    ...section('leaders'),
    amountOf: (terms) => `${count(terms, 'term')} in 5 min`,
  },
  'servers-down': { noun: ['server down', 'servers down'], tone: 'bad', ...section('servers') },
  'unhandled-jobs': {
    noun: ['job that no instance can run', 'jobs that no instance can run'],
    ...jobs('unhandled'),
  },
  'overdue-jobs': { noun: ['overdue job', 'overdue jobs'], ...jobs('overdue'), event: 'due' },
  'growing-queues': { noun: ['growing queue', 'growing queues'], ...queues('growing') },
  'dead-letters': { noun: ['dead letter', 'dead letters'], ...queues('dead') },
  'lost-instances': {
    noun: ['instance without a heartbeat', 'instances without a heartbeat'],
    tone: 'warn',
    ...section('instances'),
    event: 'last heard',
  },
};

/** As in `12 failed jobs`. */
export function headlineOf({ kind, count: total }: Alert): string {
  return kind === 'no-instance' ? 'No instance is alive' : count(total, ...ALERT_LABELS[kind].noun);
}
