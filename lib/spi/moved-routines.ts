import { BackendError } from './backend-error.js';

/** The code of errors about SQL routines that name another schema than their own, after a copy or a rename. */
export const ROUTINES_MOVED = 'SQL_ROUTINES_MOVED';

export function isAboutMovedRoutines(error: Error): boolean {
  return error instanceof BackendError && error.code === ROUTINES_MOVED;
}
