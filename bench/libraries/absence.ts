import type { LockLibrary } from './library.js';

/** Returns why a library cannot run here, or undefined if it can. */
export async function whyAbsent({ load }: Pick<LockLibrary, 'load'>): Promise<string | undefined> {
  try {
    await load();
    return undefined;
  } catch (error) {
    return error instanceof Error ? (error.message.split('\n')[0] ?? error.name) : String(error);
  }
}
