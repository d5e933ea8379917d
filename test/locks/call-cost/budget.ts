/** The most that one warm call on a free Redis key may cost. Lower a figure whenever a change allows it. */
export const BUDGET = {
  '@Locked': { functions: 219, promises: 18 },
  'scoped @Locked': { functions: 248, promises: 21 },
  using: { functions: 194, promises: 14 },
  'first once': { functions: 292, promises: 41 },
};

export type CallName = keyof typeof BUDGET;
