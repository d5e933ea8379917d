/** Marks the work that every instance starts by itself, and for which a skip on most of them is therefore normal. */
import { privateSlot } from '../../common/async-storage.js';

const storage = privateSlot<boolean>('automatic-call');

/** Runs the callback of a timer or a signal. */
export function runAutomatically<T>(call: () => T): T {
  return storage.run(true, call);
}

export function isAutomaticCall(): boolean {
  return storage.getStore() === true;
}
