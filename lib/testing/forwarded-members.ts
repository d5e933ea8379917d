/** A compile-time check for backend wrappers, which `implements` allows to omit an optional member. */
import type { LockBackend } from '../spi/lock-backend.js';

type MissingIn<Wrapper> = Exclude<keyof LockBackend, keyof Wrapper>;

/**
 * `true` if `Wrapper` declares every member of a backend except `Omitted`, or else the text for the compiler's error.
 * Use it as `true satisfies ForwardsAllExcept<…>`.
 */
export type ForwardsAllExcept<Wrapper, Omitted extends MissingIn<Wrapper>> = [MissingIn<Wrapper>] extends [
  Omitted,
]
  ? true
  : `Forward ${Exclude<MissingIn<Wrapper>, Omitted>} in this wrapper, or list it as omitted`;
