/** The most that one warm call on a free Redis key may cost. Lower a figure whenever a change allows it. */
export const BUDGET = {
  '@Locked': { functions: 223, promises: 18 },
  'scoped @Locked': { functions: 252, promises: 21 },
  using: { functions: 199, promises: 14 },
  'first once': { functions: 296, promises: 41 },
};

export type CallName = keyof typeof BUDGET;
