/**
 * Taken once, when this is loaded: tests put others in their place that wait until a clock is moved (`jest.useFakeTimers`),
 * and an answer of a real server would never arrive.
 */
export const { nextTick } = process;
export const { queueMicrotask, setImmediate } = globalThis;
