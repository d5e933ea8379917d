/** SQL fragments shared by the MySQL routines of locks and queues. */

/** The server's time in µs at the start of the statement. Read it again after waiting for a row lock. */
export const NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
/** Overrides `completion_type`, which could start another transaction or close the connection. */
const END = 'AND NO CHAIN NO RELEASE';
export const ROLLBACK = `ROLLBACK ${END}`;
export const COMMIT = `COMMIT ${END}`;
