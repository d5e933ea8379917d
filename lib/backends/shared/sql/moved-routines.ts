/** The errors about routines that still name the schema in which they were created, after a copy or a rename. */
import { BackendError } from '../../../spi/backend-error.js';
import { ROUTINES_MOVED } from '../../../spi/moved-routines.js';
import type { SqlLink } from '../../../spi/server-link.js';
import { migrationCommand } from '../../../storage/sql/schema/migration-command.js';

export interface MovedRoutines {
  /** Such as "PostgreSQL at localhost:5432". */
  readonly server: string;
  readonly link: Pick<SqlLink, 'kind' | 'nameOf'>;
  /** Such as `the routines in the schema "staging" refer to the schema "locks"`. */
  readonly finding: string;
}

/** Logged if the routines can reach the original. The application starts, as it did with earlier releases. */
export function worksOnOriginal({ server, link, finding }: MovedRoutines): BackendError {
  return new BackendError(
    `On ${server}, ${finding}, as after a copy. They therefore work on the locks, messages and jobs of the original. ${remedyOf(link)}`,
    'denied',
    { code: ROUTINES_MOVED },
  );
}

/** Fails the start if every call of a routine would fail. */
export function originalUnusable({ server, link, finding }: MovedRoutines): BackendError {
  return new BackendError(
    `${server} cannot be used: ${finding}, as after a copy or a rename, and the original is missing or denied to this user. ${remedyOf(link)}`,
    'denied',
    { code: ROUTINES_MOVED },
  );
}

function remedyOf(link: MovedRoutines['link']): string {
  const privileges = {
    postgres: ' as the owner of the routines',
    mysql: ', grant EXECUTE on the new routines',
  };
  return `Run the output of ${migrationCommand(link)}${privileges[link.kind]}, and restart.`;
}
