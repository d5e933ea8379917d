/** The results of an admin action. */
import { quote } from '../../common/errors/errors.js';
import type { ConsoleAnswer } from '../state.js';

export function done(says: string): ConsoleAnswer {
  return { done: true, says };
}

/** A success, so that a script can repeat a request. */
export function unchanged(says: string): ConsoleAnswer {
  return { done: true, isUnchanged: true, says };
}

export function refused(says: string): ConsoleAnswer {
  return { done: false, says };
}

/** A refusal because the target is no longer what the operator saw. */
export function outdated(says: string): ConsoleAnswer {
  return { done: false, isOutdated: true, says };
}

export function unknown(subject: string): ConsoleAnswer {
  const says = `The outcome is unknown, because the lock server did not confirm the action on ${quote(subject)}. Check its state before you try again.`;
  return { done: false, isUnknown: true, says };
}
