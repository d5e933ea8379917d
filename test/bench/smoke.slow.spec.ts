import { expect, test } from '@jest/globals';
import { run } from '../../scripts/run.mjs';

test('runs the selected scenario and libraries, prints a table, and stores nothing', async () => {
  const options = ['--quick', '--only', 'callers,interlock,bare,redis-semaphore'];
  const output = await run(process.execPath, ['--import', './scripts/ts.mjs', 'bench/main.ts', ...options]);

  for (const library of ['interlock', 'bare', 'redis-semaphore'])
    expect(output).toMatch(new RegExp(`^ *${library} {2,}\\d`, 'm'));
  expect(output).not.toMatch(/^ *verrou {2}/m);
  expect(output).toMatch(/(PASS|miss) {2}× redis-semaphore: \d/);
  expect(output).not.toContain('written to');
});
