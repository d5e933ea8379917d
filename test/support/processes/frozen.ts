interface Frozen {
  thaw(): void | Promise<void>;
}

/** The paused servers. `after-failure.ts` resumes those that a failed test leaves behind. */
export const frozen = new Set<Frozen>();
