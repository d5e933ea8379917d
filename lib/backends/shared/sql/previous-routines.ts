import type { SqlLink } from '../../../spi/server-link.js';
import { migrationCommand } from '../../../sql/schema/migration-command.js';

/** Explains the fallback to the lock routines of an older release. */
export function previousRoutinesWarning(server: string, link?: Pick<SqlLink, 'kind' | 'nameOf'>): string {
  const script = link ? ` (the output of ${migrationCommand(link)})` : '';
  return `${server} has only the lock routines of an older release for this user. Locks are correct, but contended keys are slower, and with the routines of 0.1 guarded transactions delay other requests. Run the migration${script}, grant EXECUTE on the new routines, and restart.`;
}
