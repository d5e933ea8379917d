import type { Duration } from './duration.js';
import type { DurationOption } from './option-values.js';

/** `true`, or the text for the compiler's error if the option takes a duration and is not listed as one. */
type Row<Name, Value> = [Duration, NonNullable<Value>] extends [Value, Duration]
  ? Name extends DurationOption
    ? true
    : 'Add this option to DURATION_OPTIONS in common/option-values.ts'
  : true;

/**
 * Lists the property names of an options type, for rejecting unknown options at run time. A missing or surplus name
 * does not compile, nor does a duration that is not a {@link DurationOption}.
 */
export function optionNames<Options>(names: {
  [Name in keyof Options & string]: Row<Name, Options[Name]>;
}): ReadonlySet<string> {
  return new Set(Object.keys(names));
}
