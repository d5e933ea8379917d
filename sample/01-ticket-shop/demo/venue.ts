export const ROWS: readonly (readonly string[])[] = ['A', 'B', 'C', 'D'].map((row) =>
  ['1', '2', '3', '4', '5'].map((number) => row + number),
);
/** Prefix of the seats reserved for fault injection. */
export const VIP = 'VIP';
export const BUYERS = 300;
