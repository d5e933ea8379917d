/**
 * Node's scheduling functions, captured at load time. Under `jest.useFakeTimers` their replacements would never deliver
 * the response of a real server.
 */
export const { nextTick } = process;
export const { queueMicrotask, setImmediate } = globalThis;
