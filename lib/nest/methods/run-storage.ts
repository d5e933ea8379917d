import type { AsyncSlot } from '../../common/async/async-storage.js';
import { jobRunStorage } from '../../core/context/scope-storage.js';

/** Receives the return value of a guarded call. */
export type ResultListener = (result: unknown) => void;

/** What decorators know of a job run. */
export interface CallListener {
  /**
   * @param wrapper one of the decorators around the method
   * @param property absent for a plain function
   */
  readonly onGuardedCall?: (
    self: object,
    wrapper: { readonly name: string },
    property?: string | symbol,
  ) => ResultListener | undefined;
  /** @param signal of a lock that the method at `site` holds with an `atMost` */
  readonly onTimeLimit?: (site: string, signal: AbortSignal) => void;
  /** Whether the run's job has an `atMost`. */
  readonly hasTimeLimit?: boolean;
  /** Returns the `atMost` of the run's job, if the method at `site` is that job. */
  readonly atMostMsOf?: (site: string) => number | undefined;
}

interface EnclosingRun extends CallListener {
  /** False in a callback that has outlived the run. */
  readonly isOpen?: boolean;
}

/** The job run around the caller. */
export const runStorage = jobRunStorage as AsyncSlot<EnclosingRun | undefined>;
