/**
 * Connection options whose `port` may also be a string, as in `process.env`. The option types themselves keep a
 * number, because programs read it and pass it to their drivers.
 */
export type WithStringPort<Options> = {
  [Name in keyof Options]: Name extends 'port'
    ? number | string | undefined
    : DriverValue<Name, Options[Name]>;
} & (Record<string, unknown> | NoOtherObject);

/** Connection options with the further values that the drivers' types allow: undefined, and the TLS profiles of ioredis. */
export type WithDriverTypes<Options> = {
  [Name in keyof Options]: DriverValue<Name, Options[Name]>;
} & (Record<string, unknown> | NoOtherObject);

type DriverValue<Name, Value> = Value | undefined | (Name extends 'tls' ? `RedisCloud${string}` : never);

/**
 * The index signature of the options accepts any object. A Promise, list, function, `ConfigService` or ORM client has no
 * address, and would select the driver's default server. The type of an object literal is exempt.
 */
interface NoOtherObject {
  readonly then?: never;
  readonly [Symbol.iterator]?: never;
  readonly call?: never;
  readonly get?: never;
  readonly $connect?: never;
  readonly $client?: never;
  readonly createQueryRunner?: never;
}
