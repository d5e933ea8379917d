import type { SqlLink } from '../../../spi/server-link.js';
import { migrationCommand } from '../../../storage/sql/schema/migration-command.js';

const SLOWER =
  'contended and shared keys are slower, and with the routines of 0.1 guarded transactions delay other requests';

/** Explains the fallback to the lock routines of an older release. */
export function previousRoutinesWarning(
  server: string,
  link: Pick<SqlLink, 'kind' | 'nameOf'>,
  drawback = SLOWER,
): string {
  return `${server} has only the lock routines of an older release for this user. Locks are correct, but ${drawback}. Run the migration (the output of ${migrationCommand(link)}), grant EXECUTE on the new routines, and restart.`;
}
