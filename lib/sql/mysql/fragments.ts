/** The server's time, of the statement that it is in: after a row was locked it has to be asked for anew. */
export const NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
/** Whatever `completion_type` says: by another one each end would begin the next transaction, or close the connection. */
const END = 'AND NO CHAIN NO RELEASE';
export const BEGIN = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED;\n  START TRANSACTION';
export const ROLLBACK = `ROLLBACK ${END}`;
export const COMMIT = `COMMIT ${END}`;
