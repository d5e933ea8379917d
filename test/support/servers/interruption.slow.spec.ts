import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, test } from '@jest/globals';
import { until } from '../until.js';
// The child uses these, and the test plan finds prerequisites by imports.
import '../processes/guarded-process.js';
import './redis-server.js';

const ROOT = join(import.meta.dirname, '../../..');

function isRunning(processId: number): boolean {
  try {
    return process.kill(processId, 0);
  } catch {
    return false;
  }
}

// A terminal and a CI runner signal the whole process group, which includes the guards of the servers.
test.each(['SIGINT', 'SIGTERM', 'SIGHUP'])('servers end with a run that %s interrupts', async (signal) => {
  const args = ['--import', './scripts/ts.mjs', join(import.meta.dirname, 'interrupted-child.ts')];
  const run = spawn(process.execPath, args, {
    cwd: ROOT,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const [line] = (await once(createInterface(run.stdout), 'line')) as [string];
  const { folder, processIds } = JSON.parse(line) as { folder: string; processIds: number[] };
  try {
    expect(processIds.map(isRunning)).toEqual([true, true]);
    process.kill(-run.pid!, signal);
    await until(() => !processIds.some(isRunning), 'the servers have ended', 20_000);
  } finally {
    for (const processId of processIds.filter(isRunning)) process.kill(processId, 'SIGKILL');
    await rm(folder, { recursive: true, force: true });
  }
});
