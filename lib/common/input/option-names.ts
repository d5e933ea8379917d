import type { Duration } from './duration.js';
import type { BooleanOption, DurationOption, IntegerOption } from './option-values.js';

/** Whether `Value` is `Kind`, whether or not it is optional. */
type Is<Value, Kind> = [Kind, NonNullable<Value>] extends [Value, Kind] ? true : false;

/** `true`, or the text for the compiler's error. */
type ListedIn<Name, Names, Kind extends string> = Name extends Names
  ? true
  : `Add this option to the ${Kind} options in common/input/option-values.ts`;

type Row<Name, Value> =
  Is<Value, Duration> extends true
    ? ListedIn<Name, DurationOption, 'duration'>
    : Is<Value, boolean> extends true
      ? ListedIn<Name, BooleanOption, 'boolean'>
      : Is<Value, number> extends true
        ? ListedIn<Name, IntegerOption, 'integer'>
        : true;

/**
 * Lists the property names of an options type, for rejecting unknown options at run time. A missing or surplus name
 * does not compile, nor does a duration, flag or number that could not be read from the environment.
 */
export function optionNames<Options>(names: {
  [Name in keyof Options & string]: Row<Name, Options[Name]>;
}): ReadonlySet<string> {
  return new Set(Object.keys(names));
}
