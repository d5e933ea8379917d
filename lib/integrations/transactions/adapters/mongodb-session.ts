/** The members of the MongoDB driver's `ClientSession` that tracking uses. Most of them are internal. */

interface Topology {
  readonly type: string;
  readonly servers: ReadonlyMap<string, { readonly type: string }>;
}

export interface Session {
  readonly client: {
    readonly topology?: { readonly description: Topology };
    db(name: string): { aggregate(pipeline: object[], options: object): { toArray(): Promise<unknown[]> } };
  };
  readonly serverSession: { readonly id: { readonly id: unknown }; readonly lastUse: number };
  readonly transaction: { readonly isStarting: boolean };
  /** Zero once an operation has carried the number of the new transaction. */
  readonly txnNumberIncrement: number;
  inTransaction(): boolean;
  abortTransaction(): Promise<void>;
}

/** `startTransaction()` sends nothing. The server begins, and takes its snapshot, with the first operation. */
export function hasBegunOnServer({ transaction, txnNumberIncrement }: Session): boolean {
  return !transaction.isStarting || txnNumberIncrement === 0;
}
