/**
 * Node's scheduling functions, captured at load time. Under `jest.useFakeTimers` their replacements would never deliver
 * the response of a real server.
 */
import timers from 'node:timers';

export const { nextTick } = process;
export const { queueMicrotask } = globalThis;
export const { setImmediate } = timers;
