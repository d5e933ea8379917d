/** The commands that show and release locks. */
import { quote } from '../../common/errors/errors.js';
import { terminalUser } from '../../common/terminal-user.js';
import {
  countText,
  describeDeadlock,
  describeHolder,
  durationText,
  printedKey,
} from '../../core/holders/holder-text.js';
import type {
  Deadlock,
  HolderInfo,
  LockContention,
  LockInfo,
  StuckLock,
} from '../../core/holders/lock-info.js';
import { STUCK_ADVICE } from '../../core/holders/stuck-lock-log.js';
import type { Locks } from '../../core/locks.js';
import { identityOf } from '../../core/lease/owner.js';
import { unmatchedKeysText } from '../../core/server/server-locks.js';
import { msText, table, type CommandIo } from '../command-io.js';
import { underPrefix, type CommandCall } from '../command-line.js';
import { modeText, waitingText } from '../mode-text.js';

export async function ls(locks: Locks, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject } = call;
  const found: LockInfo[] = [];
  let unmatched: readonly string[] = [];
  for await (const lock of locks.onServer.list(subject ?? '', (keys) => (unmatched = keys))) found.push(lock);
  found.sort((a, b) => (a.key < b.key ? -1 : 1));
  const which = subject ? ` starting with ${quote(subject)}` : '';
  const none = `No locks${which} ${unmatched.length > 0 ? 'are known to ' : ''}have holders or waiters ${underPrefix(call)}.`;
  io.print(found, () => (found.length === 0 ? none : listText(found)));
  if (unmatched.length > 0) io.note(unmatchedKeysText(subject ?? '', unmatched));
  return 0;
}

export async function inspect(locks: Locks, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: key = '' } = call;
  const lock = await locks.inspect(key);
  io.print(lock, () =>
    lock ? lockText(lock) : `${quote(key)} has no holders or waiters ${underPrefix(call)}.`,
  );
  return lock ? 0 : 1;
}

/** Evicts only the holders that it has shown, however long the confirmation takes. */
export async function release(locks: Locks, call: CommandCall, io: CommandIo): Promise<number> {
  const { subject: key = '', fence, yes } = call;
  const finish = (released: boolean, text: string): number => {
    io.print({ key, released }, () => text);
    return released ? 0 : 1;
  };
  const lock = await locks.inspect(key);
  if (!lock || lock.holders.length === 0)
    return finish(false, `${quote(key)} is not held ${underPrefix(call)}.`);
  const holders = lock.holders.filter((holder) => fence === undefined || holder.fence === fence);
  if (holders.length === 0)
    return finish(false, `${quote(key)} is held, but not with fence ${fence}. Nothing was released.`);
  if (!yes) {
    io.note(lockText({ ...lock, holders }));
    const question =
      'Force-release this lock? The holder is notified, but its work may continue concurrently with the next holder.';
    if (!(await io.confirm(question))) return finish(false, 'Nothing was released.');
  }
  const fences = holders.map((holder) => holder.fence);
  return (await locks.onServer.evictFences(key, fences, terminalUser()))
    ? finish(true, `${quote(key)} was released.`)
    : finish(false, `${quote(key)} is no longer held by that holder. Nothing was released.`);
}

/** Exits with 1 if a lock is stuck or deadlocked. */
export async function contention(locks: Locks, call: CommandCall, io: CommandIo): Promise<number> {
  const found = await locks.contention();
  const problems = [...found.deadlocks.map(describeDeadlock), ...found.stuck.map(stuckText)];
  if (found.stuck.length > 0) problems.push(STUCK_ADVICE);
  const summary = problems.length > 0 ? problems : [`No lock is stuck or deadlocked ${underPrefix(call)}.`];
  io.print(found, () => [...summary, ...contendedText(found)]);
  return problems.length > 0 ? 1 : 0;
}

/**
 * Lists the locks that are in use first, and the many tick markers last. None is left out, because the claim of a tick that
 * is still running looks like a marker.
 */
function listText(locks: readonly LockInfo[]): string[] {
  const others = locks.filter((lock) => !isTickMarker(lock));
  const shown = [
    ...others.filter(isInUse),
    ...others.filter((lock) => !isInUse(lock)),
    ...locks.filter(isTickMarker),
  ];
  const head = ['KEY', 'MODE', 'HELD BY', 'FENCE', 'EXPIRES IN', 'WAITING', 'HELD FOR', 'METHOD'];
  const deadlocks = new Map(
    locks.toReversed().flatMap(({ deadlock }) => (deadlock ? [[cycleId(deadlock), deadlock]] : [])),
  );
  return [...table(head, shown.map(rowOf)), ...[...deadlocks.values()].map(describeDeadlock)];
}

/** The lock that keeps the runs of a job from overlapping has the same prefix, but no time. */
function isTickMarker({ key }: LockInfo): boolean {
  return key.startsWith('tick:') && !key.endsWith('/overlap');
}

function isInUse({ holders, waiting }: LockInfo): boolean {
  return waiting > 0 || holders.some(({ state }) => state !== 'lingering');
}

/** Shows the longest holder. */
function rowOf(lock: LockInfo): string[] {
  const { waiting, waitingCallers } = lock;
  const name = printedKey(lock);
  const [first, ...more] = lock.holders.toSorted(
    (a, b) => (b.details?.heldMs ?? 0) - (a.details?.heldMs ?? 0),
  );
  // Each entry of the server's queue stands for one or more callers.
  const callers = String(waitingCallers ?? (waiting > 0 ? `${waiting}+` : 0));
  if (!first) return [name, modeText(lock), 'none', '', '', callers];
  const by = `${identityOf(first.owner)}${more.length > 0 ? ` and ${more.length} more` : ''}`;
  const details = first.details ? [durationText(first.details.heldMs), first.details.site ?? ''] : [];
  return [name, modeText(lock), by, `${first.fence}`, expiryText(first), callers, ...details];
}

function lockText(lock: LockInfo): string[] {
  const { key, name = key, holders, deadlock } = lock;
  const title = `${name}  ${modeText(lock)}  ${waitingText(lock)}`;
  if (holders.length === 0) return [title, 'No current holder.'];
  const rows = holders.map((holder) => [
    identityOf(holder.owner),
    holder.state ?? 'held',
    `${holder.take}`,
    `${holder.fence}`,
    expiryText(holder),
    holder.owner,
  ]);
  return [
    title,
    ...table(['HELD BY', 'STATE', 'PERMITS', 'FENCE', 'EXPIRES IN', 'OWNER'], rows),
    ...holders.flatMap(({ owner, fence, details }) =>
      details ? [`Fence ${fence}: ${describeHolder(owner, details)}`] : [],
    ),
    ...(deadlock ? [describeDeadlock(deadlock)] : []),
  ];
}

/** The remaining lease of a lock that is renewed says nothing about its end. */
function expiryText({ expiresInMs, details }: HolderInfo): string {
  return details?.renews ? 'renews' : msText(expiresInMs);
}

function stuckText({ lock, holder, heldMs, timeouts }: StuckLock): string {
  const duration = holder.details ? '' : ` for at least ${durationText(heldMs)}`;
  return `Stuck: "${printedKey(lock)}" (fence ${holder.fence}) is held by ${describeHolder(holder.owner, holder.details)}${duration}; ${countText(timeouts, 'timeout')}, ${waitingText(lock)}.`;
}

function contendedText({ keys }: LockContention): string[] {
  if (keys.length === 0) return ['No instance has reported a wait in the last hour.'];
  const rows = keys.map(({ name, waits, timeouts, totalWaitMs, maxWaitMs }) => [
    name,
    `${waits}`,
    `${timeouts}`,
    msText(totalWaitMs / waits),
    msText(maxWaitMs),
  ]);
  return table(['MOST CONTENDED IN THE LAST HOUR', 'WAITS', 'TIMEOUTS', 'MEAN WAIT', 'LONGEST WAIT'], rows);
}

function cycleId({ cycle }: Deadlock): string {
  return cycle
    .map(({ owner }) => owner)
    .sort()
    .join();
}
