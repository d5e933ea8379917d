/**
 * An actor process: an application with locks that reads commands from stdin, reports events on stdout and exits when
 * stdin closes. The runner precompiles it. To run it manually:
 *
 *     node --import ./scripts/ts.mjs test/faults/matrix/actor-app.ts '<plan as JSON>'
 */
import 'reflect-metadata';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import type { LockHealth } from '../../../lib/core/health/health-checker.js';
import {
  leaderKeyOf,
  RESULT,
  UNREPORTED,
  type ActorPlan,
  type LibraryAdapter,
  type HeldLock,
} from './library-adapter.js';
import { readLines, writeLine } from './json-lines.js';
import type { Proof } from '../../support/apps/ledger.js';
import { nowMs } from './monotonic.js';
import { ResourceClient } from './resource.js';

/** A command to an actor. `id` identifies an attempt and the resulting lock. */
export type Command =
  | {
      readonly do: 'acquire';
      readonly id: string;
      readonly key: string;
      readonly ttlMs: number;
      readonly waitMs: number;
      readonly service?: string;
      /** Once it is granted: write, and release. */
      readonly turn?: boolean;
      /** Campaigns for the leadership of a group instead. */
      readonly leads?: boolean;
      readonly turnsMs?: number;
    }
  | { readonly do: 'abort' | 'check' | 'read' | 'commit' | 'write' | 'release'; readonly id: string }
  /** Blocks the event loop, then checks one lock and releases another before anything else can run. */
  | { readonly do: 'block'; readonly id: string; readonly releasedId: string; readonly ms: number }
  /** Works under a lock for `ms`, and responds with the result. */
  | { readonly do: 'guard'; readonly key: string; readonly ttlMs: number; readonly ms: number }
  /** Makes concurrent calls on distinct keys, and responds with a `Burst`. */
  | { readonly do: 'burst'; readonly key: string; readonly calls: number; readonly waitMs: number }
  /** Blocks the event loop between two rounds of calls, and responds with a `Stall`. `yields` lets the first be sent. */
  | { readonly do: 'stall'; readonly key: string; readonly ms: number; readonly yields: boolean }
  | { readonly do: 'leap'; readonly ms: number }
  | { readonly do: 'inspect'; readonly key: string }
  | { readonly do: 'extend'; readonly id: string; readonly ttlMs: number }
  | { readonly do: 'health' | 'count' | 'close' | 'forget' };

/** The result of a burst of concurrent calls. */
export interface Burst {
  /** Counts by result or error name. */
  readonly outcomes: Readonly<Record<string, number>>;
  /** The number of renewals during the burst. */
  readonly renewals: number;
  /** The largest number of burst responses that arrived while one renewal was in flight. */
  readonly mostBefore: number;
}

/** The results of the calls around a stall, and of a health check that began before it. */
export interface Stall {
  readonly calls: readonly unknown[];
  readonly health: LockHealth | undefined;
}

/** An event reported by an actor. Times come from the machine's monotonic clock. */
export type ActorEvent =
  | { readonly log: 'ready' }
  | { readonly log: 'answer'; readonly to: number; readonly value: unknown }
  | { readonly log: 'calling'; readonly id: string; readonly key: string; readonly atMs: number }
  | {
      readonly log: 'granted';
      readonly id: string;
      readonly key: string;
      readonly fence: string | undefined;
      readonly invMs: number;
      readonly retMs: number;
      readonly ttlMs: number;
      readonly waitMs: number;
    }
  | {
      readonly log: 'refused';
      readonly id: string;
      readonly key: string;
      readonly error: string;
      readonly message: string;
      readonly invMs: number;
      readonly retMs: number;
      readonly waitMs: number;
    }
  | {
      readonly log: 'proof';
      readonly key: string;
      readonly fence: string;
      readonly sentMs: number;
      readonly heardMs: number;
      readonly ttlMs: number;
    }
  | { readonly log: 'lost'; readonly id: string; readonly atMs: number; readonly reason: string }
  | { readonly log: 'loss-event'; readonly key: string; readonly fence: string }
  | { readonly log: 'checked'; readonly id: string; readonly atMs: number; readonly held: boolean }
  | {
      readonly log: 'wrote';
      readonly id: string;
      readonly key: string;
      readonly atMs: number;
      readonly accepted: boolean;
    }
  | { readonly log: 'releasing'; readonly id: string; readonly atMs: number }
  | {
      readonly log: 'released';
      readonly id: string;
      readonly invMs: number;
      readonly retMs: number;
      /** An error's name, when it was rejected. */
      readonly answer: boolean | string;
    }
  /** A failed command is reported as `failed`, and its response is null. */
  | { readonly log: 'unhandled' | 'warning' | 'failed'; readonly text: string };

/** The default TTL: the locks of the burst itself are not under test. */
const BURST_TTL_MS = 30_000;

interface Held {
  readonly key: string;
  readonly lock: HeldLock;
  value: number;
}

const plan = JSON.parse(process.argv[2] ?? '') as ActorPlan;
let isReady = false;
/** The send and response times of recent grants and renewals. */
const renewals: Pick<Proof, 'sentAtMs' | 'heardAtMs'>[] = [];
const attempts = new Map<string, AbortController>();
const locks = new Map<string, Held>();

// Pipe writes are synchronous, so an event survives an immediate kill.
const emit = (line: ActorEvent): void => writeLine(process.stdout, line);
for (const event of ['unhandledRejection', 'uncaughtException'] as const)
  process.on(event, (reason: unknown) => {
    const text = reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
    // Redis clients attach the failed command.
    const { command } = reason as { command?: object };
    emit({ log: 'unhandled', text: `${event}: ${text} ${JSON.stringify(command ?? '')}` });
    if (!isReady) process.exit(1);
  });

// Patch before loading any module that reads the wall clock.
const realNow = Date.now.bind(Date);
let leapMs = 0;
Date.now = () => realNow() + leapMs;

const resource = await ResourceClient.to(plan.resourcePort);
const library = await open();

async function open(): Promise<LibraryAdapter> {
  if (plan.library !== 'interlock') {
    const { openPeer } = await import('../../../bench/libraries/fault-matrix-peers.js');
    return openPeer(plan);
  }
  const { Interlock } = await import('./interlock.js');
  const interlock = await Interlock.start(
    plan,
    (text) => emit({ log: 'warning', text: String(text) }),
    ({ key, fence, sentAtMs, heardAtMs, ttlMs }) => {
      if (key.includes(UNREPORTED)) return;
      renewals.push({ sentAtMs, heardAtMs });
      emit({
        log: 'proof',
        key: key.replace(leaderKeyOf(''), ''),
        fence: String(fence),
        sentMs: sentAtMs,
        heardMs: heardAtMs,
        ttlMs,
      });
    },
  );
  interlock.onLossEvent((key, fence) =>
    emit({ log: 'loss-event', key: key.replace(leaderKeyOf(''), ''), fence: String(fence) }),
  );
  return interlock;
}

async function acquire(command: Extract<Command, { do: 'acquire' }>): Promise<boolean> {
  const { id, key, ttlMs, waitMs, service, turnsMs } = command;
  const controller = new AbortController();
  attempts.set(id, controller);
  const invMs = nowMs();
  emit({ log: 'calling', id, key, atMs: invMs });
  try {
    const { signal } = controller;
    const lock = await (command.leads && library.lead
      ? library.lead({ key, signal })
      : library.acquire({ key, ttlMs, waitMs, signal, service, turnsMs }));
    const fence = lock.fence === undefined ? undefined : String(lock.fence);
    emit({ log: 'granted', id, key, fence, invMs, retMs: nowMs(), ttlMs, waitMs });
    locks.set(id, { key, lock, value: NaN });
    lock.onLost((reason) => emit({ log: 'lost', id, atMs: nowMs(), reason }));
  } catch (thrown) {
    const { name, message } = thrown instanceof Error ? thrown : new Error(String(thrown));
    emit({ log: 'refused', id, key, error: name, message, invMs, retMs: nowMs(), waitMs });
    return false;
  }
  if (command.turn) {
    await write(id);
    await release(id);
  }
  return true;
}

function held(id: string): Held {
  const found = locks.get(id);
  if (!found) throw new Error(`${plan.name} has no lock ${id}`);
  return found;
}

function check(id: string): boolean {
  // Read first, so that a stall between the two cannot date the result after the lease's end.
  const atMs = nowMs();
  const isHeld = held(id).lock.isHeld();
  emit({ log: 'checked', id, atMs, held: isHeld });
  return isHeld;
}

async function read(id: string): Promise<boolean> {
  const { key, lock } = held(id);
  const { accepted, value } = await resource.ask({ do: 'read', key, fence: fenceOf(lock) });
  if (accepted) held(id).value = value;
  return accepted;
}

async function commit(id: string): Promise<boolean> {
  const { key, lock, value } = held(id);
  const request = { do: 'write', key, fence: fenceOf(lock), value: value + 1 } as const;
  const { accepted } = await resource.ask(request);
  emit({ log: 'wrote', id, key, atMs: nowMs(), accepted });
  return accepted;
}

async function write(id: string): Promise<boolean> {
  if (!check(id) || !(await read(id))) return false;
  return check(id) && commit(id);
}

function fenceOf({ fence }: HeldLock): string | null {
  return fence === undefined ? null : String(fence);
}

async function release(id: string): Promise<boolean | string> {
  const { lock } = held(id);
  const invMs = nowMs();
  emit({ log: 'releasing', id, atMs: invMs });
  const answer = await lock.release().catch((error: unknown) => (error as Error).name);
  emit({ log: 'released', id, invMs, retMs: nowMs(), answer });
  return answer;
}

async function guard({ key, ttlMs, ms }: Extract<Command, { do: 'guard' }>): Promise<unknown> {
  const work = async (): Promise<string> => {
    await sleep(ms);
    return RESULT;
  };
  return library.guard?.({ key, ttlMs, waitMs: 5_000 }, work).catch(String);
}

async function burst({ key, calls, waitMs }: Extract<Command, { do: 'burst' }>): Promise<Burst> {
  const outcomes: Record<string, number> = {};
  const answeredMs: number[] = [];
  renewals.length = 0;
  const work = async (): Promise<string> => {
    answeredMs.push(nowMs());
    return RESULT;
  };
  const call = async (_: unknown, n: number): Promise<void> => {
    const request = { key: `${key}${n}`, ttlMs: BURST_TTL_MS, waitMs };
    const result = String(await library.guard?.(request, work).catch((error: Error) => error.name));
    answeredMs.push(nowMs());
    outcomes[result] = (outcomes[result] ?? 0) + 1;
  };
  await Promise.all(Array.from({ length: calls }, call));
  const before = renewals.map(
    ({ sentAtMs, heardAtMs }) => answeredMs.filter((atMs) => atMs > sentAtMs && atMs < heardAtMs).length,
  );
  return { outcomes, renewals: before.length, mostBefore: Math.max(0, ...before) };
}

async function block(id: string, releasedId: string, ms: number): Promise<boolean> {
  const endMs = nowMs() + ms;
  while (nowMs() < endMs);
  const isHeld = check(id);
  await release(releasedId);
  return isHeld;
}

async function stall({ key, ms, yields }: Extract<Command, { do: 'stall' }>): Promise<Stall> {
  const round = (name: string): Promise<unknown>[] =>
    [0, 5_000].map(async (waitMs) => {
      const request = { key: `${key}:${name}${waitMs}`, ttlMs: BURST_TTL_MS, waitMs };
      return library.guard?.(request, async () => RESULT).catch(String);
    });
  const before = round('before');
  const health = library.health?.();
  if (yields) await setImmediate();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
  const calls = await Promise.all([...before, ...round('after')]);
  return { calls: [...calls, ...(await Promise.all(round('later')))], health: await health };
}

function count(): Readonly<Record<string, number>> {
  const resources = process.getActiveResourcesInfo();
  const kindsOf = (pattern: RegExp): number => resources.filter((kind) => pattern.test(kind)).length;
  return { ...library.gauges(), timers: kindsOf(/^Timeout$/), sockets: kindsOf(/^TCPSocketWrap$/) };
}

async function execute(command: Command): Promise<unknown> {
  switch (command.do) {
    case 'acquire':
      return acquire(command);
    case 'abort':
      return attempts.get(command.id)?.abort(new Error('aborted by its caller'));
    case 'check':
      return check(command.id);
    case 'read':
      return read(command.id);
    case 'commit':
      return commit(command.id);
    case 'write':
      return write(command.id);
    case 'release':
      return release(command.id);
    case 'block':
      return block(command.id, command.releasedId, command.ms);
    case 'guard':
      return guard(command);
    case 'burst':
      return burst(command);
    case 'stall':
      return stall(command);
    case 'leap':
      leapMs += command.ms;
      return undefined;
    case 'inspect':
      return library.inspect?.(command.key);
    case 'extend':
      return held(command.id).lock.extend?.(command.ttlMs);
    case 'health':
      return library.health?.();
    case 'count':
      return count();
    case 'forget':
      attempts.clear();
      locks.clear();
      renewals.length = 0;
      return undefined;
    case 'close':
      return library.close();
  }
}

isReady = true;
emit({ log: 'ready' });
readLines<{ readonly to: number; readonly command: Command }>(process.stdin, ({ to, command }) => {
  void execute(command)
    .catch((error: unknown) => emit({ log: 'failed', text: String(error) }))
    .then((value) => emit({ log: 'answer', to, value: value ?? null }));
});
process.stdin.on('close', () => process.exit());
