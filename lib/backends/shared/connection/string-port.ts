/**
 * Connection options whose `port` may also be a string, as in `process.env`. The option types themselves keep a
 * number, because programs read it and pass it to their drivers.
 */
export type WithStringPort<Options> = {
  [Name in keyof Options]: Name extends 'port' ? number | string | undefined : Options[Name];
};
