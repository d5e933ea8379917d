/** Validates queue names and maps them to and from their dead-letter queues. */
import { LockConfigurationError, show } from '../../common/errors/errors.js';

/** The suffix does not count towards the limit, so that every queue has an addressable dead-letter queue. */
const NAME = /^[A-Za-z0-9_./@:-]{1,100}(?::dead)?$/;
const DEAD = ':dead';

/** @throws LockConfigurationError if the name is invalid */
export function checkQueue(name: unknown): string {
  if (typeof name === 'string' && NAME.test(name) && !name.startsWith(':')) return name;
  throw new LockConfigurationError(
    `The name of a queue is ${show(name)}; expected 1 to 100 letters, digits or any of _ . / @ : - with no leading colon.`,
  );
}

export function isDeadLetterQueue(name: string): boolean {
  return name.endsWith(DEAD);
}

export function deadLetterQueueOf(name: string): string {
  return isDeadLetterQueue(name) ? name : name + DEAD;
}

/** Returns any name other than that of a dead-letter queue unchanged. */
export function sourceQueueOf(name: string): string {
  return isDeadLetterQueue(name) ? name.slice(0, -DEAD.length) : name;
}
