import type { LockSnapshot } from '../spi/lock-backend.js';

/** Formats a lock's mode, or the permits in use of a semaphore. */
export function modeText({ mode, of, holders }: LockSnapshot): string {
  if (mode !== 'permits') return mode;
  return `${holders.reduce((sum, { take }) => sum + take, 0)} of ${of} permits`;
}

/** The server's wait queue has one entry per process, however many of its callers wait. */
export function waitingText(waiting: number): string {
  return `${waiting} waiting ${waiting === 1 ? 'process' : 'processes'}`;
}
