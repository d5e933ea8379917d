import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { freeClusterPort, freePort } from './ports.js';

const FIRST_OF_CLUSTERS = 20_000;
const OF_CLUSTERS = 2_700;

const rollFor = (port: number): number => (port - FIRST_OF_CLUSTERS + 0.5) / OF_CLUSTERS;

/** Returns the port allocated by another process whose first random number is `roll`. */
async function drawnElsewhere(roll: number): Promise<number> {
  const program = `
    const { freeClusterPort } = await import('./test/support/network/ports.ts');
    const { random } = Math;
    Math.random = () => ((Math.random = random), ${roll});
    process.stdout.write(String(await freeClusterPort()));`;
  const args = ['--import', './scripts/ts.mjs', '--input-type=module', '--eval', program];
  const cwd = join(import.meta.dirname, '../../..');
  return Number((await promisify(execFile)(process.execPath, args, { cwd })).stdout);
}

afterEach(() => void jest.restoreAllMocks());

describe('port allocation for test servers', () => {
  it('never returns the same port twice', async () => {
    const first = await freeClusterPort();
    jest.spyOn(Math, 'random').mockReturnValueOnce(rollFor(first));

    expect(await freeClusterPort()).not.toBe(first);
  });

  it('reserves a port against other processes before it is bound', async () => {
    const mine = await freeClusterPort();

    const theirs = await drawnElsewhere(rollFor(mine));

    expect(theirs).toBeGreaterThanOrEqual(FIRST_OF_CLUSTERS);
    expect(theirs).not.toBe(mine);
  });

  it.each([
    ['it', 0],
    ['the port of its bus', 10_000],
  ])('skips a port when another server listens on %s', async (_, above) => {
    // The reserving process has exited, so only the listener makes the port unavailable.
    const taken = await drawnElsewhere(0.5);
    const stranger = createServer().listen(taken + above, '127.0.0.1');
    await once(stranger, 'listening');
    jest.spyOn(Math, 'random').mockReturnValueOnce(rollFor(taken));

    const port = await freeClusterPort().finally(() => stranger.close());

    expect(port).not.toBe(taken);
  });

  it('gives up after a bounded number of attempts', async () => {
    jest.spyOn(Math, 'random').mockReturnValue(0.5);

    await expect(freePort().then(freePort)).rejects.toThrow('No port from 11000 to 19999 was free');
  });
});
