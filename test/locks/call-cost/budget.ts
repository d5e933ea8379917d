/** The most that one warm call on a free Redis key may cost. Lower a figure whenever a change allows it. */
export const BUDGET = {
  '@Locked': { functions: 224, promises: 18 },
  using: { functions: 199, promises: 14 },
  'first once': { functions: 294, promises: 41 },
};

export type CallName = keyof typeof BUDGET;
