import { LockConfigurationError, show } from '../common/errors.js';

/** The suffix does not count towards the limit, so that every queue has an addressable dead-letter queue. */
const NAME = /^[A-Za-z0-9_./@:-]{1,100}(?::dead)?$/;
const DEAD = ':dead';

/** @throws LockConfigurationError when it cannot name a queue */
export function checkQueue(name: unknown): string {
  if (typeof name === 'string' && NAME.test(name) && !name.startsWith(':')) return name;
  throw new LockConfigurationError(
    `The name of a queue is ${show(name)}; expected 1 to 100 letters, digits or any of _ . / @ : - with no leading colon.`,
  );
}

/** Whether it is the queue of the dead letters of another one. */
export function isDead(name: string): boolean {
  return name.endsWith(DEAD);
}

/** Where the dead letters of a queue are. */
export function deadOf(name: string): string {
  return isDead(name) ? name : name + DEAD;
}

/** The queue that these are the dead letters of; any other stands for itself. */
export function queueOf(name: string): string {
  return isDead(name) ? name.slice(0, -DEAD.length) : name;
}
