/** Class metadata with the arguments of a decorator or interceptor as they were written, for the checks at startup. */
import type { GuardOptions } from '../../core/input/options.js';
import { addRecord, recordsOf } from './method-records.js';

const DECLARATIONS = Symbol.for('nestjs-interlock.declared-options');

export interface Declaration {
  readonly property: string | symbol;
  /** The decorator's options, which are valid. */
  readonly options: { readonly locks?: string | undefined };
  /** The key templates or function, if it has a key. */
  readonly key?: unknown;
  /** Any other name that it was given, after the noun for it. */
  readonly name?: readonly [what: string, name: string];
  /** The options that it acquires a lock with. */
  readonly lock?: GuardOptions;
  /** The label of an interceptor or guard, whose templates read the request. */
  readonly enhancer?: string;
}

export function recordDeclaration(prototype: object, declaration: Declaration): void {
  addRecord(DECLARATIONS, prototype, declaration);
}

/** Lists the declarations of a class, including inherited ones. */
export function declarationsOf(prototype: object): readonly Declaration[] {
  return Array.from(recordsOf<Declaration>(DECLARATIONS, prototype), ([record]) => record);
}
