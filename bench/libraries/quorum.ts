import type { LockLibrary, LibraryGroup } from './library.js';

/** The baseline: one concurrent request per node to acquire, and one to release. */
const bare = entry('bare', async () => (await import('./quorum/bare.js')).openBare);

/** The libraries that lock on five independent servers. */
export const onQuorum: LibraryGroup = {
  server: 'quorum',
  bare,
  libraries: [
    entry('interlock', async () => (await import('./quorum/interlock.js')).openInterlock),
    entry('interlock, unfenced', async () => (await import('./quorum/interlock.js')).openUnfenced),
    bare,
    entry('redlock', async () => (await import('./quorum/redlock.js')).openRedlock),
    entry(
      'redlock-universal',
      async () => (await import('./quorum/redlock-universal.js')).openRedlockUniversal,
    ),
    entry('redis-semaphore', async () => (await import('./quorum/redis-semaphore.js')).openRedlockMutex),
  ],
};

function entry(name: string, load: LockLibrary['load']): LockLibrary {
  return { name, server: 'quorum', load, renews: name.startsWith('interlock') };
}
