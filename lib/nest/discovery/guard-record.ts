/** Class metadata that records which of this package's decorators guard which methods. */
import { methodLabel } from './method-label.js';
import { addRecord, recordsOf } from './method-records.js';
import type { GuardOptions } from '../../core/input/options.js';
import type { BackendTraits } from '../../spi/lock-backend.js';

const RECORDS = Symbol.for('nestjs-interlock.guards');

/** A condition, such as leadership, under which this instance may run a guarded method. */
export interface Eligibility {
  /** Whether a call is known to be refused now. */
  isRefused(): boolean;
  /** Resolves once the condition holds, with a signal that aborts at its end. Rejects if `cancel` aborts first. */
  wait(cancel: AbortSignal): Promise<AbortSignal>;
}

/** The kind of decorator that guards a method. */
export type GuardKind =
  | 'locked'
  | 'leader-only'
  | 'once-per-tick'
  | 'once-per-key'
  | 'sharded'
  | 'on-elected'
  | 'on-deposed';

/** A `per-tick` key contains its tick, so no other tick has it. A `changing` key may recur, as a rotating partition does. */
export type KeyKind = 'fixed' | 'changing' | 'per-tick';

/** One decorator on one method. Shared between loaded copies of this package. */
export interface GuardRecord {
  readonly kind: GuardKind;
  readonly property: string | symbol;
  /** The key, group or job name, for display. */
  readonly subject: string;
  /** Returns the subject for a subclass's prototype; absent if it is the same in all classes. */
  readonly subjectOf?: (prototype: object) => string;
  /** The `name` of the lock service; undefined for the default one. */
  readonly locks: string | undefined;
  /** The lock options, if the decorator acquires a lock. */
  readonly lock?: GuardOptions;
  /** The way in which its key varies between scheduled runs. */
  readonly runKeys?: { readonly kind: KeyKind };
  /**
   * True if no other instance executes a run that passes this guard, so an inner lock must wait instead of skipping.
   */
  readonly claimsRuns?: true;
  /** The time limit of a call, if the decorator has an `atMost`. */
  readonly atMostMs?: number | undefined;
  /** @throws LockConfigurationError if the backend cannot serve this guard */
  readonly assertSupported?: (traits: BackendTraits) => void;
  /**
   * Lets a feature avoid receiving work that the guard would refuse.
   *
   * @throws LockConfigurationError if the guard's service is missing
   */
  readonly eligibility?: (findService: (token: symbol) => unknown) => Eligibility;
}

/** Records a guard for the startup inventory. */
export function recordGuard(target: object, record: GuardRecord): void {
  addRecord(RECORDS, target, record);
}

/** Lists the guards of a class, including inherited methods that it does not override. */
export function guardsOf(prototype: object): readonly GuardRecord[] {
  return Array.from(recordsOf<GuardRecord>(RECORDS, prototype), ([record]) => record);
}

/** Labels the methods whose calls a lock service guards as its events do: by the class that declares the guard. */
export function guardedSitesOf(prototype: object, locks: string | undefined): string[] {
  return [...recordsOf<GuardRecord>(RECORDS, prototype)]
    .filter(([record]) => record.locks === locks && !record.kind.startsWith('on-'))
    .map(([{ property }, owner]) => methodLabel(owner, property));
}

/** Whether the method has a guard with `claimsRuns` in the instance's class. */
export function hasClaimedRuns(instance: object, method: string | symbol): boolean {
  return guardsOf(instance).some(({ claimsRuns, property }) => claimsRuns && property === method);
}

/** Whether one of the method's guards has an `atMost`. */
export function hasTimeLimit(instance: object, method: string | symbol): boolean {
  return guardsOf(instance).some(({ atMostMs, property }) => atMostMs !== undefined && property === method);
}

/** Whether a class or one of its ancestors has a decorator of this package, even on an overridden method. */
export function hasGuards(prototype: object): boolean {
  return Reflect.hasMetadata(RECORDS, prototype);
}
