import type { LockSnapshot } from '../spi/lock-backend.js';

/** How a key is held, for people. */
export function modeText({ mode, of, holders }: LockSnapshot): string {
  if (mode !== 'permits') return mode;
  return `${holders.reduce((sum, { take }) => sum + take, 0)} of ${of} permits`;
}

/** The server's line has one place for each process, however many of its callers wait. */
export function waitingText(waiting: number): string {
  return `${waiting} waiting ${waiting === 1 ? 'process' : 'processes'}`;
}
