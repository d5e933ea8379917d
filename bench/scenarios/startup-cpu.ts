import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from '../harness/built-package.js';
import { extraColumn, spreadColumns } from './columns.js';
import type { Scenario } from './scenario.js';

const METER = fileURLToPath(new URL('../meters/startup-cpu.mjs', import.meta.url));
const NEST_ALONE = 'Nest alone, ms';

export const startupCpu: Scenario = {
  name: 'startup-cpu',
  title: 'The CPU time that LockModule adds to the start of an application, in a new process',
  warmUp: false,
  columns: [...spreadColumns('ms', 0), extraColumn(NEST_ALONE, 0)],
  targets: [],
  entries: [300, 3_000].map((providers) => ({
    name: `${providers} providers`,
    async measure() {
      await build();
      const aloneMs = await cpuMs(String(providers));
      const addedMs = (await cpuMs(String(providers), 'locks')) - aloneMs;
      return { values: [addedMs], calls: 0, acquisitions: 0, extra: { [NEST_ALONE]: aloneMs } };
    },
  })),
};

async function cpuMs(...args: readonly string[]): Promise<number> {
  const { stdout } = await promisify(execFile)(process.execPath, [METER, ...args]);
  return Number(stdout);
}
