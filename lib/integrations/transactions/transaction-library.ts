/** What the adapter of a database library provides, and how it recognizes objects without importing the library. */
import { hasMethods } from '../../common/reflection.js';

/** An object that may be a library's client. */
export interface Candidate {
  readonly prototype: object | undefined;
  /** May be absent or not constructed yet, while Nest creates the providers. */
  readonly instance: unknown;
  /** Set if `instance` is only a copy of the fields of this proxy. */
  readonly proxy?: object;
}

/** `unsupported`: the object belongs to the library, but to a version whose transactions cannot be tracked. */
export type Tracking = 'tracked' | 'unsupported';

export interface TransactionLibrary {
  readonly name: string;
  /** A method of every client's class, or an own field of every client. The search skips objects with no signature. */
  readonly signature: { readonly method: string } | { readonly field: string };
  /** Whether a transaction can begin and end with separate calls. Following those adds some work to requests. */
  readonly hasManualForm?: true;
  /**
   * Wraps the library's classes once, which covers its other clients too. Returns undefined if the candidate is not its
   * client. Must not run the candidate's getters or methods before it has recognized it.
   */
  track(candidate: Candidate): Tracking | undefined;
  /** Matches the paths, with forward slashes, of the CommonJS files that export the library's classes. */
  readonly files?: RegExp;
  /** Like `track`, for the exports of a loaded file that `files` matches. The file may belong to another package. */
  trackExports?(exports: unknown): Tracking | undefined;
}

/** Any method of a library. */
export type Method<This = object, Result = unknown> = (this: This, ...args: unknown[]) => Result;

/** The application's callback of a transaction. */
export type Work<Client = object> = (client: Client, ...rest: unknown[]) => unknown;

/** Like `hasMethods`, but false for the mocks of Jest and Vitest, which must keep their identity. */
export function hasRealMethods(prototype: object | undefined, ...names: string[]): prototype is object {
  return (
    hasMethods(prototype, ...names) &&
    !names.some((name) => '_isMockFunction' in (Reflect.get(prototype, name) as object))
  );
}

export function trackingOf(...isPatched: boolean[]): Tracking {
  return isPatched.every(Boolean) ? 'tracked' : 'unsupported';
}
