/** Lets the decorators of a scheduled method report that they have not run a route's call of it. */
import { isPromise } from 'node:util/types';
import { sharedSlot } from '../../common/async/async-storage.js';
import { currentRoute } from '../handlers/route-calls.js';
import { handledIfLogged } from './observable-results.js';

/** The reason why a decorator has not run the call. */
export interface ManualRefusal {
  readonly key: string;
  readonly why: string;
  /** Set if the lock is busy or the job is running. */
  readonly isBusy?: boolean;
  /** Set if an option of the decorator asks for the skip. */
  readonly isChosen?: boolean;
  /** Creates the error for a call that cannot become a requested run. */
  readonly toError?: () => Promise<Error>;
}

/** One call, through all decorators of its method. Shared between loaded copies of this package. */
export interface ManualCall {
  readonly self: object;
  readonly property: string | symbol;
  readonly hasArguments: boolean;
  /** The labels of the decorators that it has reached. */
  readonly sites: Set<string>;
  isOpen: boolean;
  refusal?: ManualRefusal;
  /** Set if its run has been skipped and must not be requested again: it is cancelled, or has a next attempt. */
  skippedRun?: 'cancelled' | 'repeated';
}

export const manualCallStorage = sharedSlot<ManualCall>('manual-call');

/** Returns the call in progress only if the method with this label is its own. */
export function manualCallAt(site: string): ManualCall | undefined {
  const call = manualCallStorage.getStore();
  return call?.isOpen && call.sites.has(site) ? call : undefined;
}

/** `cron` passes one undefined argument when the application fires a timer itself. */
export function hasArguments(args: readonly unknown[]): boolean {
  return args.some((argument) => argument !== undefined);
}

/**
 * Takes the result of a scheduled method. A route often starts a job without awaiting it, and the job catches its own
 * errors, so a refusal would end the process. The refusal is logged instead, and marked as handled here.
 */
export function handledIfRefused<T>(result: T): T {
  if (!currentRoute()?.isOpen || !isPromise(result)) return result;
  const outcome: Promise<unknown> = result.catch((error: Error) => {
    throw handledIfLogged(outcome, error);
  });
  return outcome as T;
}
