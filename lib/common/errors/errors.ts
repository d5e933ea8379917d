/** The library's error classes, and helpers that format values safely for messages. */
import type { HolderDetails } from './holder-details.js';
import { redact } from './redact.js';

/**
 * `instanceof` compares this list of class names, because one process may load the package twice, as an ES module and
 * as CommonJS.
 */
const LINEAGE = Symbol.for('nestjs-interlock.error.lineage');

/** Base class of the library's errors. Carries no HTTP status; see `LockExceptionFilter`. */
export class LockError extends Error {
  /** Class name that survives minification. Used by `instanceof`. */
  static readonly kind: string = 'LockError';
  /** The `code` of errors of this class, unless the constructor receives a more specific one. */
  static readonly defaultCode: string = 'LOCK_ERROR';

  /** Stable identifier of the cause, such as `LOCK_TIMEOUT`. Match on this rather than on the message. */
  declare readonly code: string;
  /** The affected key as the caller passed it, or the first of several keys. */
  declare readonly key: string | undefined;

  constructor(
    message: string,
    details: { key?: string | undefined; cause?: unknown; code?: string | undefined } = {},
  ) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.name = new.target.kind;
    // A subclass may define `code` on its prototype, possibly as a getter without a setter.
    if (!Reflect.has(this, 'code')) this.code = details.code ?? new.target.defaultCode;
    // An unset property stays out of the printed error.
    if (details.key !== undefined) this.key = details.key;
    const lineage: string[] = [];
    for (let kind: unknown = new.target; isKind(kind); kind = Object.getPrototypeOf(kind)) {
      if (Object.hasOwn(kind, 'kind')) lineage.push(kind.kind);
    }
    Object.defineProperty(this, LINEAGE, { value: lineage });
  }

  static override [Symbol.hasInstance](value: unknown): boolean {
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true;
    if (!Object.hasOwn(this, 'kind') || typeof value !== 'object' || value === null) return false;
    const lineage: unknown = (value as { [LINEAGE]?: unknown })[LINEAGE];
    return Array.isArray(lineage) && lineage.includes(this.kind);
  }
}

function isKind(value: unknown): value is { kind: string } {
  return typeof value === 'function' && 'kind' in value && typeof value.kind === 'string';
}

/** The lock was not acquired within the `wait` timeout. */
export class LockTimeoutError extends LockError {
  static override readonly kind = 'LockTimeoutError';
  static override readonly defaultCode: string = 'LOCK_TIMEOUT';
  /** Time waited, in integer milliseconds. */
  readonly waitedMs: number;
  /** Owner ID of the current holder, if the server reported it. Starts with the holder's identity. */
  declare readonly holder: string | undefined;
  /** The holder's remaining lease in milliseconds, if the server reported it. */
  declare readonly expiresInMs: number | undefined;
  /** The holder's method, trace and own waits, if known when the wait ended. Not in `message`, which may reach clients. */
  declare readonly holderDetails: HolderDetails | undefined;
  /** If the holder was deadlocked: the keys of the cycle, starting with this one. Each one's holder awaited the next. */
  declare readonly deadlock: readonly string[] | undefined;

  constructor(
    message: string,
    details: {
      key: string;
      waitedMs: number;
      holder?: string | undefined;
      expiresInMs?: number | undefined;
      holderDetails?: HolderDetails | undefined;
      deadlock?: readonly string[] | undefined;
      code?: string | undefined;
    },
  ) {
    super(message, details);
    this.waitedMs = details.waitedMs;
    if (details.holder !== undefined) this.holder = details.holder;
    if (details.expiresInMs !== undefined) this.expiresInMs = details.expiresInMs;
    if (details.holderDetails) this.holderDetails = details.holderDetails;
    if (details.deadlock) this.deadlock = details.deadlock;
  }
}

/**
 * The reason a lock was lost.
 *
 * - `gone`: the server reported that this owner no longer holds it.
 * - `silent`: the local deadline passed without a confirmed renewal.
 * - `shutdown`: the service shut down while the lock was held.
 */
export type LossReason = 'gone' | 'silent' | 'shutdown';

/** A lock was lost before its holder released it. Also the abort reason of `lease.signal`. */
export class LockLostError extends LockError {
  static override readonly kind = 'LockLostError';
  static override readonly defaultCode: string = 'LOCK_LOST';
  /** The reason for the loss. */
  readonly reason: LossReason;
  /** The fencing token of the lost lease, now stale. */
  readonly fence: bigint;

  constructor(
    message: string,
    details: { key: string; reason: LossReason; fence: bigint; code?: string | undefined },
  ) {
    super(message, details);
    this.reason = details.reason;
    this.fence = details.fence;
  }
}

/**
 * The lock server did not execute or did not confirm a request. If it was an acquisition, the guarded code
 * did not run.
 */
export class LockUnavailableError extends LockError {
  static override readonly kind = 'LockUnavailableError';
  static override readonly defaultCode: string = 'LOCK_UNAVAILABLE';
}

/** A once-per-key call did not run, because a call with its key has already succeeded. */
export class LockDuplicateError extends LockError {
  static override readonly kind = 'LockDuplicateError';
  static override readonly defaultCode: string = 'LOCK_DUPLICATE';
}

/** A key is invalid, or a key template cannot produce a valid key from its arguments. */
export class LockKeyError extends LockError {
  static override readonly kind = 'LockKeyError';
  static override readonly defaultCode: string = 'LOCK_KEY_INVALID';
}

/** An option, decorator or module is misconfigured. */
export class LockConfigurationError extends LockError {
  static override readonly kind = 'LockConfigurationError';
  static override readonly defaultCode: string = 'LOCK_CONFIGURATION';
}

/** The leader of a group, according to the leader lock. */
export interface LeaderInfo {
  /** The `identity` of the instance. */
  readonly identity: string;
  /** The address that the leader advertises. */
  readonly address: string | undefined;
  /** Fencing token of this leadership term, greater than those of all earlier leaders of the group. */
  readonly term: bigint;
}

/** This process is not, or is no longer, the leader of the group. */
export class NotLeaderError extends LockError {
  static override readonly kind = 'NotLeaderError';
  static override readonly defaultCode: string = 'NOT_LEADER';
  /** The election group. */
  readonly group: string;
  /** The current leader, if known. */
  declare readonly leader: LeaderInfo | undefined;

  constructor(
    message: string,
    details: { group: string; leader?: LeaderInfo | undefined; cause?: unknown; code?: string | undefined },
  ) {
    super(message, { key: `leader:${details.group}`, cause: details.cause, code: details.code });
    this.group = details.group;
    if (details.leader) this.leader = details.leader;
  }
}

/** Converts any thrown value to an error. */
export function asError(thrown: unknown): Error {
  if (thrown instanceof Error) return thrown;
  return new Error(typeof thrown === 'string' ? thrown : show(thrown));
}

/** Returns the message of any thrown value. */
export function errorMessage(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : show(thrown);
}

/** Control and bidirectional characters, except newline, which could control a terminal or disguise text. */
const CONTROL_CHARACTERS = /(?!\n)[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;

/** Escapes control characters other than line breaks, for terminals and logs. */
export function printable(text: string): string {
  return text.replace(CONTROL_CHARACTERS, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Also escapes line breaks, with which a name could forge a line of output. */
export function oneLine(text: string): string {
  return printable(text).replaceAll('\n', '\\n');
}

/** Joins the lines of a statement for a message, so that it can still be copied from the log and run. */
export function joinedLines(sql: string): string {
  return sql.replace(/\s*\n\s*/g, ' ');
}

const MAX_QUOTE_LENGTH = 200;

/** Quotes untrusted text on one line, however long it is. */
export function quoteWhole(text: string): string {
  return printable(JSON.stringify(text));
}

/** Quotes untrusted text on one line, truncated if long. */
export function quote(text: string): string {
  if (text.length <= MAX_QUOTE_LENGTH) return quoteWhole(text);
  return `${quoteWhole(`${text.slice(0, MAX_QUOTE_LENGTH)}…`)} (${text.length} characters)`;
}

/** Formats a value for a message, with bounded length and without credentials. */
export function show(value: unknown): string {
  let text: string;
  if (typeof value === 'string') text = printable(JSON.stringify(redact(value)));
  else if (typeof value === 'bigint') text = `${value}n`;
  else if (typeof value === 'function') text = `function ${value.name || '(anonymous)'}`;
  else if (typeof value === 'object' && value !== null)
    text = Array.isArray(value) ? 'an array' : 'an object';
  else text = String(value);
  return text.length > 80 ? `${text.slice(0, 79)}…` : text;
}
