interface Frozen {
  thaw(): void | Promise<void>;
}

/** The servers that stand still. A test that fails does not come to thaw its own: `after-failure.ts` does. */
export const frozen = new Set<Frozen>();
