import type { Claim } from '../../../spi/lock-backend.js';

/** Who had a key for himself when a sleep was ended. */
export interface Holding {
  readonly key: string;
  readonly owner: string;
  readonly fence: bigint;
}

/** Who sleeps until a turn may have come. */
export interface Dreamer {
  /** How many keys are waited for. */
  readonly size: number;
  /** Somebody ended the sleep, because one of these may be next. It goes on by {@link Sleep.resume}. */
  wake(holding?: Holding): void;
}

/** A sleep on the server, in a session of its own, that another process ends. It may never come to it. */
export interface Sleep {
  /** Who is to be woken. */
  dreamer: Dreamer | undefined;
  readonly isAsleep: boolean;
  /** From now on, or soon, or never, its owner is woken as well, for as long as anybody waits. */
  coverFor(claim: Claim): void;
  /** Goes on now, if it was ended and somebody waits; says whether. Nobody could wake it in between. */
  resume(): boolean;
}
