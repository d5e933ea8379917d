import { once } from 'node:events';
import type { LockSettings } from '../core/settings.js';
import type { LockBackend } from '../spi/lock-backend.js';
import type { CommandCall } from './command-line.js';
import type { Console } from './console.js';
import { Interruption } from './interruption.js';

/** Serves the page until it is interrupted, or its time is over. */
export async function webConsole(
  backend: LockBackend,
  settings: LockSettings,
  { port, write, forMs }: Pick<CommandCall, 'port' | 'write' | 'forMs'>,
  console: Console,
): Promise<number> {
  // with Nest, which takes a while to load
  const { standAlone } = await import('../console/stand-alone.js');
  const over = new Interruption();
  try {
    const { url, close } = await standAlone(backend, settings, { port, write });
    console.say({ url, write }, () => `The console is at ${url}${write ? '' : ' (read-only)'}.`);
    over.comeIn(forMs);
    if (!over.signal.aborted) await once(over.signal, 'abort');
    await close();
    return 0;
  } finally {
    over.end();
  }
}
