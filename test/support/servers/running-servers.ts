/** Tells the retry policy whether a test could have been waiting for a server. */
import type { ChildProcess } from 'node:child_process';

let count = 0;

/** Counts a server of this test file until its process exits. */
export function countServer(server: ChildProcess): void {
  count++;
  server.once('exit', () => count--);
}

export function isServerRunning(): boolean {
  return count > 0;
}
