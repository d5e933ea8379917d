import { once } from 'node:events';
import type { LockSettings } from '../../core/input/settings.js';
import type { LockBackend } from '../../spi/lock-backend.js';
import { underPrefix, type CommandCall } from '../command-line.js';
import type { CommandIo } from '../command-io.js';
import { Interruption } from '../interruption.js';

/** The `console` command: serves the web console until it is interrupted or its time limit expires. */
export async function webConsole(
  backend: LockBackend,
  settings: LockSettings,
  { port, write, forMs, prefix }: Pick<CommandCall, 'port' | 'write' | 'forMs' | 'prefix'>,
  io: CommandIo,
): Promise<number> {
  // imported on demand, because it loads Nest
  const { serveStandalone } = await import('../../console/standalone-server.js');
  const interruption = new Interruption();
  try {
    const { url, close, isPrefixEmpty } = await serveStandalone(backend, settings, { port, write });
    io.print({ url, write }, () => `The console is at ${url}${write ? '' : ' (read-only)'}.`);
    interruption.abortAfter(forMs);
    const found = (await isPrefixEmpty())
      ? 'There are no locks, jobs, queues or instances'
      : 'It shows the data';
    io.note(`${found} ${underPrefix({ prefix })}.`);
    if (!interruption.signal.aborted) await once(interruption.signal, 'abort');
    await close();
    return 0;
  } finally {
    interruption.dispose();
  }
}
