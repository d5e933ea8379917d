/**
 * Returns the run numbers for each fault: one run, or as many as the environment variable specifies.
 *
 * @param variable such as `SIGNAL_FAULT_RUNS`
 */
export function faultRuns(variable: string): readonly number[] {
  return Array.from({ length: Number(process.env[variable] ?? 1) }, (_, nth) => nth + 1);
}
