/** The database libraries behind one interface. */
import type { INestApplicationContext, ModuleMetadata } from '@nestjs/common';

export type Kind = 'postgres' | 'mysql' | 'mongodb';
export type Isolation = 'read committed' | 'repeatable read' | 'serializable';
export type Work = (tx: Tx) => Promise<unknown>;

/** An open transaction. The optional members exist where the library and the database have the feature. */
export interface Tx {
  readonly increment: () => Promise<void>;
  /** Reads something other than the counter. */
  readonly readCustomer: () => Promise<unknown>;
  /** Makes the commit last long enough for the next holder to read, on PostgreSQL and MongoDB. */
  readonly delayCommit: () => Promise<unknown>;
  /** Makes the server end the transaction, without the library's knowledge. */
  readonly terminate: () => Promise<unknown>;
  /** The library's object, as the `transaction` option takes it. */
  readonly object?: object;
  readonly query?: Query;
  /** Calls that fail in the library or its driver, or whose error takes an unusual path. */
  readonly errors?: readonly (() => PromiseLike<unknown>)[];
  readonly savepoint?: (work: Work) => Promise<unknown>;
  /** Registers a hook that the library awaits after the commit or rollback. */
  readonly afterEnd?: (hook: () => Promise<void>) => void;
}

export interface ManualTx extends Tx {
  readonly commit: () => PromiseLike<unknown>;
  readonly rollback: () => PromiseLike<unknown>;
}

export interface Client {
  readonly transaction: (work: Work, isolation?: Isolation) => PromiseLike<unknown>;
  /** Calls the library's begin method before its first `await`. */
  readonly begin?: () => Promise<ManualTx>;
  /** The methods that begin and end a transaction by themselves. Each calls the hook inside its transaction. */
  readonly operations?: readonly ((hook: Work) => PromiseLike<unknown>)[];
  /** Inserts a row into a table whose generated column the library reads back. */
  readonly insertTicket?: (tx: Tx) => PromiseLike<unknown>;
  /** Like `transaction`, with a time after which the library rolls back. */
  readonly withTimeout?: (timeoutMs: number, work: Work) => PromiseLike<unknown>;
}

/** One way to provide a library in a Nest application. */
export interface Setup {
  readonly module: ModuleMetadata;
  readonly client: (app: INestApplicationContext) => Client | Promise<Client>;
}

export type Row = Record<string, unknown>;
export type Query = (sql: string) => PromiseLike<Row[]>;

/** Loads a library, or another version of it under an alias, only for the setup that uses it. */
export function load<Module>(name: string): Promise<Module> {
  return import(name) as Promise<Module>;
}
