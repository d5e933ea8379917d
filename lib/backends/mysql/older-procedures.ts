/** Checks where the procedures of older releases work. Up to version 10, their bodies may name a database. */
import { randomUUID } from 'node:crypto';
import { BackendError } from '../../spi/backend-error.js';
import type { SqlLink } from '../../spi/server-link.js';
import { NOW } from '../../storage/sql/mysql/fragments.js';
import { originalUnusable, worksOnOriginal } from '../shared/sql/moved-routines.js';
import { PREVIOUS_VERSIONS } from './mysql-names.js';

/** Outlasts any stall between the requests of the check. */
const PROBE_TTL_MS = 60_000;
/** The database in an error about a procedure that `renew` calls. */
const CALLED_DATABASE = /(?:PROCEDURE |routine ')([^']+)\.\w+_renew_step_v\d+/;

/**
 * Adds a lease to the database's own table, and sees whether `renew` finds it. That changes nothing in another
 * database. Reading the definition instead would need more than EXECUTE.
 *
 * @returns the error to log if the procedures work on another database
 * @throws BackendError if they name a database that this user cannot reach
 */
export async function checkOlderProcedures(
  link: SqlLink,
  server: string,
  database: string,
): Promise<BackendError | undefined> {
  const findingOf = (origin: string): string =>
    `the routines in the database "${database}" are those of an older release and refer to ${origin}`;
  for (const version of PREVIOUS_VERSIONS) {
    try {
      if (await findsOwnLease(link, version)) return undefined;
      return worksOnOriginal({ server, link, finding: findingOf('another database') });
    } catch (error) {
      if (!(error instanceof BackendError) || error.certainty === 'unknown') throw error;
      const origin = CALLED_DATABASE.exec(error.serverMessage ?? '')?.[1];
      if (origin !== undefined && origin.toLowerCase() !== database.toLowerCase())
        throw originalUnusable({ server, link, finding: findingOf(`the database "${origin}"`) });
      // This version is not installed, or not granted.
    }
  }
  return undefined;
}

async function findsOwnLease(link: SqlLink, version: number): Promise<boolean> {
  const table = link.nameOf('lock');
  // No prefix is empty, so no listing shows this key.
  const key = `:routine-check:${randomUUID()}`;
  const ask = (text: string): Promise<readonly string[]> =>
    link.ask({ what: 'check the routines of an older release', text, values: [key] });
  const end = `${NOW} + ${PROBE_TTL_MS * 1_000}`;
  await ask(
    `INSERT INTO ${table} (\`key\`, fence, owner, lease_until, closed_until) VALUES (?, 0, 'check', ${end}, ${end})`,
  );
  try {
    const renew = link.nameOf(`renew_v${version}`);
    const [reply] = await ask(`CALL ${renew}(JSON_ARRAY(JSON_ARRAY(?, 'check', ${PROBE_TTL_MS})))`);
    return reply !== '0';
  } finally {
    // Otherwise it expires, and the sweep deletes it.
    await ask(`DELETE FROM ${table} WHERE \`key\` = ?`).catch(() => undefined);
  }
}
