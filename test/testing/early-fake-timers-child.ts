/** Loads the package after its timers were replaced by ones that never fire, as a setup file of Vitest can. */
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import timerPromises from 'node:timers/promises';

// Keeps the process alive, and ends it if a call hangs.
setTimeout(() => process.exit(1), 60_000);
const handle = { ref: () => handle, unref: () => handle, hasRef: () => false, refresh: () => handle };
const stopped = { setTimeout: () => handle, setInterval: () => handle, setImmediate: () => handle };
const cleared = { clearTimeout() {}, clearInterval() {}, clearImmediate() {} };
const never = (): Promise<never> => Promise.race([]);
Object.assign(globalThis, stopped, cleared, { queueMicrotask() {} });
Object.assign(timers, stopped, cleared);
Object.assign(timerPromises, { setTimeout: never, setImmediate: never });
Object.assign(timerPromises.scheduler, { wait: never });
syncBuiltinESMExports();

await import('reflect-metadata');
const { LockService, memory } = await import('../../lib/index.js');
const { redis } = await import('../../lib/backends/redis/index.js');
const { ManualClock } = await import('../../lib/testing/manual-clock.js');
const { realTimeClock } = await import('../../lib/testing/pass-through.js');

for (const backend of [redis(String(process.argv[2])), memory()]) {
  const locks = new LockService(backend, { prefix: 'interlock' });
  await locks.start();
  await Promise.all(['a', 'b', 'c'].map((key) => locks.using(key, () => undefined)));
  console.log(backend.traits.name);
}
await new ManualClock().advance(1_000);
await new Promise<void>((resolve) => {
  realTimeClock.setTimer(resolve, 1);
});
console.log('clocks');
process.exit(0);
