import type { GuardOptions } from '../../core/options.js';

const RECORDS = Symbol.for('nestjs-interlock.guards');

/** A condition, such as leadership, under which this instance may run a guarded method. */
export interface Eligibility {
  /** Whether a call is known to be refused now. */
  isRefused(): boolean;
  /** Resolves once the condition holds, with a signal that aborts at its end. Rejects if `cancel` aborts first. */
  wait(cancel: AbortSignal): Promise<AbortSignal>;
}

/** What a decorator of ours left on a method. */
export interface GuardRecord {
  /** The kind of decorator. */
  readonly kind: string;
  readonly property: string | symbol;
  /** The key, the group or the job, as people would write it. */
  readonly subject: string;
  /** The subject in a class that may have inherited the method, by its prototype; absent when it is the same in all. */
  readonly subjectOf?: (prototype: object) => string;
  /** The `name` of the lock service; undefined for the one without. */
  readonly locks: string | undefined;
  /** What the lock is acquired with, where there is one. */
  readonly lock?: GuardOptions;
  /** True when nobody else does a run that has come past it, so that a lock below waits for its turn. */
  readonly claimsRuns?: true;
  /**
   * Lets a feature avoid receiving work that the guard would refuse.
   *
   * @throws LockConfigurationError if the guard's service is missing
   */
  readonly eligibility?: (findService: (token: symbol) => unknown) => Eligibility;
}

/** Notes what guards a method, for the inventory at the start. */
export function recordGuard(target: object, record: GuardRecord): void {
  Reflect.defineMetadata(RECORDS, [...ownRecords(target), record], target);
}

/** What guards the methods of a class, those that it inherits included, but for those that it has overridden. */
export function guardsOf(prototype: object): readonly GuardRecord[] {
  const found: GuardRecord[] = [];
  const overridden = new Set<string | symbol>();
  for (let level: object | null = prototype; level && level !== Object.prototype; level = above(level)) {
    found.push(...ownRecords(level).filter(({ property }) => !overridden.has(property)));
    for (const property of Reflect.ownKeys(level)) overridden.add(property);
  }
  return found;
}

/** Whether a guard of the method, as the class of that instance has it, claims each of its runs. */
export function hasClaimedRuns(instance: object, method: string | symbol): boolean {
  return guardsOf(instance).some(({ claimsRuns, property }) => claimsRuns && property === method);
}

function above(level: object): object | null {
  return Object.getPrototypeOf(level) as object | null;
}

function ownRecords(target: object): readonly GuardRecord[] {
  const known: unknown = Reflect.getOwnMetadata(RECORDS, target);
  return Array.isArray(known) ? (known as GuardRecord[]) : [];
}
