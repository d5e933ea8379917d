import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, test } from '@jest/globals';
import { RedisServer } from '../../support/servers/redis-server.js';
import { BUDGET, type CallName } from './budget.js';
import type { CallCost } from './cost-meter.js';

const ROOT = join(import.meta.dirname, '../../..');
const SCRIPT = ['--import', './scripts/ts.mjs', 'test/locks/call-cost/main.ts'];

let costs: Record<CallName, CallCost>;

// The calls run in a process of their own, so that nothing of Jest is counted.
beforeAll(async () => {
  await using server = await RedisServer.start();
  const { stdout } = await promisify(execFile)(process.execPath, [...SCRIPT, server.url], { cwd: ROOT });
  costs = JSON.parse(stdout) as typeof costs;
});

describe.each(Object.keys(BUDGET) as CallName[])('a %s call on a free Redis key', (call) => {
  test.each(['functions', 'promises'] as const)('stays within its budget of %s', (unit) => {
    const count = costs[call][unit];
    const budget = BUDGET[call][unit];
    expect(count).toBeGreaterThan(0);
    if (count > budget)
      throw new Error(
        `The ${unit} of a ${call} call grew to ${count}; test/locks/call-cost/budget.ts allows ${budget}. To find the new functions, compare the output of \`node ${SCRIPT.join(' ')}\` before and after the change.`,
      );
  });
});
