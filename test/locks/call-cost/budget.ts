/** The most that one warm call on a free Redis key may cost. Lower a figure whenever a change allows it. */
export const BUDGET = {
  '@Locked': { functions: 302, promises: 22 },
  using: { functions: 253, promises: 15 },
  'first once': { functions: 423, promises: 77 },
};

export type CallName = keyof typeof BUDGET;
