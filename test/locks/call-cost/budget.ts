/** The most that one warm call on a free Redis key may cost. Lower a figure whenever a change allows it. */
export const BUDGET = {
  '@Locked': { functions: 221, promises: 18 },
  using: { functions: 196, promises: 14 },
  'first once': { functions: 291, promises: 41 },
};

export type CallName = keyof typeof BUDGET;
