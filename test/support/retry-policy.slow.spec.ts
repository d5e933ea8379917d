import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';

const ROOT = join(import.meta.dirname, '../..');

/** Test files whose first run fails, by whether CI runs them again. `isFirst` is true only in the first run. */
const RETRIED = {
  'a timeout beside a server': `withServer(); it('x', hang, isFirst ? 50 : 60_000);`,
  'a server that did not start': `let server;
    beforeAll(() => { if (isFirst) throw new ServerStartError(); server = { stop() {} }; });
    afterAll(() => server.stop());
    it('x', () => {});`,
  'a cluster that did not form': `const cluster = { async [Symbol.asyncDispose]() {} };
    it('x', async () => { await formTopology(cluster, () => until(() => !isFirst, 'a leader', 10)); });`,
  'a wait for a server': `it('x', () => untilReady(() => !isFirst, 'a leader', 10));`,
  'a missed deadline': `it('x', () => checkTiming(() => expect(isFirst).toBe(false)));`,
  'a missed deadline in an assert call': `it('x', () => checkTiming(() => assert(!isFirst)));`,
  'a renewal that timed out': `it('x', () => { if (isFirst) lost('silent'); });`,
  'a failure after an expiry': `it('x', () => beforeExpiry(0, async () => expect(isFirst).toBe(false)));`,
  'no hint for a waiter that may have expired': `it('x', () => untilWoken({ hints: isFirst ? 0 : 1, queuedAtMs: performance.now() - 1_000 }, 10));`,
  'a request that timed out in a poll': `it('x', () => until(() => !isFirst || unavailable('it did not respond within 1 ms'), 'x'));`,
};
const NOT_RETRIED = {
  'a hang without a server': `it('x', hang, 50);`,
  'a hang after the server has stopped': `await (await startServer()).kill(); it('x', hang, 50);`,
  'an error that reads like a timeout': `it('x', () => { if (isFirst) throw new Error('Exceeded timeout of 1 ms'); });`,
  'a refused request': `it('x', () => { if (isFirst) unavailable('it is read-only'); });`,
  'a lock that the server has lost': `it('x', () => { if (isFirst) lost('gone'); });`,
  'a failure before an expiry': `it('x', () => beforeExpiry(60_000, async () => expect(isFirst).toBe(false)));`,
  'a safety violation after an expiry': `it('x', () => beforeExpiry(0, async () => checkSafety(() => expect(isFirst).toBe(false))));`,
  'a poll that gave up': `it('x', () => until(() => !isFirst, 'one delivery', 10));`,
  'no hint for a live waiter': `it('x', () => untilWoken({ hints: isFirst ? 0 : 1, queuedAtMs: Infinity }, 10));`,
  'a timeout during a poll': `withServer(); it('x', () => until(() => !isFirst, 'one delivery', 500), 50);`,
  'a timeout during a poll on every tick': `withServer(); let isOver = !isFirst; afterAll(() => { isOver = true; });
    it('x', () => untilTick(() => isOver), 50);`,
  'an assertion whose cleanup hangs': `withServer(); it('x', async () => { try { expect(isFirst).toBe(false); } finally { await hang(); } }, 200);`,
  'a poll whose cleanup times out': `it('x', () => until(() => !isFirst, 'one delivery', 10).finally(() => untilReady(() => !isFirst, 'x', 10)));`,
  'an assertion after a timeout': `withServer(); afterEach(() => { expect(isFirst).toBe(false); }); it('x', hang, 50);`,
  'a marked failure after a safety violation': `it('x', () => retryOnOverload(async (overload) => {
      Object.assign(overload, { sumMs: 1_000, forbidsRetry: true });
      checkTiming(() => expect(isFirst).toBe(false));
    }));`,
};

/** Runs test files as CI does. A file is named for its key, with hyphens. */
function runInCi(bodies: Record<string, string>): { status: number | null; stdout: string; stderr: string } {
  mkdirSync(join(ROOT, '.tmp'), { recursive: true });
  const folder = mkdtempSync(join(ROOT, '.tmp/retry-'));
  const config = `import config from '../../jest.config.js';
    const project = { ...config.projects[0], roots: [${JSON.stringify(folder)}], testMatch: ['**/*.spec.ts'] };
    export default { ...project, maxWorkers: 1, reporters: config.reporters };`;
  const preamble = `import assert from 'node:assert';
    import { existsSync, writeFileSync } from 'node:fs';
    import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
    import { checkTiming, retryOnOverload } from '../../lib/testing/contract/overload-detector.js';
    import { untilWoken } from '../../test/support/backends/redis-fixture.js';
    import { beforeExpiry, checkSafety } from '../../test/support/before-expiry.js';
    import { until as untilTick } from '../../test/support/gate.js';
    import { GuardedProcess } from '../../test/support/processes/guarded-process.js';
    import { reportRetry } from '../../test/support/report-retry.js';
    import { formTopology, ServerStartError } from '../../test/support/servers/server-start-error.js';
    import { until, untilReady } from '../../test/support/until.js';
    const isFirst = !existsSync(import.meta.filename + '.ran');
    writeFileSync(import.meta.filename + '.ran', '');
    const startServer = () => GuardedProcess.start(import.meta.dirname, 'sleep', ['600']);
    const withServer = () => { const server = startServer(); beforeAll(() => server); afterAll(async () => (await server).kill()); };
    const hang = () => isFirst ? new Promise(() => {}) : Promise.resolve();
    const lost = (reason) => { throw Object.assign(new Error(), { name: 'LockLostError', reason }); };
    const unavailable = (text) => { throw Object.assign(new Error(text), { name: 'LockUnavailableError' }); };`;
  try {
    writeFileSync(join(folder, 'jest.config.js'), config);
    for (const [name, body] of Object.entries(bodies))
      writeFileSync(join(folder, `${name.replaceAll(' ', '-')}.spec.ts`), `${preamble}\n${body}`);
    const args = ['scripts/test/main.mjs', '--config', join(folder, 'jest.config.js')];
    return spawnSync(process.execPath, args, {
      cwd: ROOT,
      env: { ...process.env, CI: 'true' },
      encoding: 'utf8',
    });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

describe('CI', () => {
  it('retries timeouts and servers that did not start, and names them at the end', () => {
    const { status, stdout, stderr } = runInCi({
      ...RETRIED,
      own: `it('x', () => reportRetry('9C: late'));`,
      stalled: `let tries = 0; it('x', () => retryOnOverload(async (overload) => {
        overload.sumMs = 1_000;
        checkTiming(() => assert(++tries > 1, 'too late'));
      }));`,
    });
    for (const name of Object.keys(RETRIED))
      expect(stdout).toMatch(
        new RegExp(`^passed only on retry: .*/${name.replaceAll(' ', '-')}.spec.ts: x: .`, 'm'),
      );
    expect(stdout).toContain('passed only on retry: 9C: late\n');
    expect(stdout).toMatch(/^passed only on retry: .*stalled.spec.ts: x: .*too late$/m);
    expect(stdout).toMatch(/^12 passed, 0 failed, 0 skipped\n$/m);
    expect(stderr).not.toContain('Ran all test suites');
    expect(status).toBe(0);
  });

  it('retries no other failure', () => {
    const { status, stdout } = runInCi(NOT_RETRIED);
    for (const name of Object.keys(NOT_RETRIED))
      expect(stdout).toMatch(
        new RegExp(`^failed: .*/${name.replaceAll(' ', '-')}.spec.ts \\(1 in nest-12\\)$`, 'm'),
      );
    expect(stdout).toContain('\n0 passed, ');
    expect(status).toBe(1);
  });

  it('ends with the name and the message of each failed test', () => {
    const { stdout } = runInCi({
      tokens: `it('increases', () => { expect(1).toBe(2); });`,
      hook: `beforeAll(() => { throw new Error('no table'); }); it('a', () => {}); it('b', () => {});`,
      unloaded: `throw new Error('no module');`,
    });
    expect(stdout).toMatch(
      /tokens.spec.ts .*\n {2}● increases \(tokens.spec.ts:\d+\)\n.*toBe.*\n +Expected: 2\n +Received: 1\n/,
    );
    expect(stdout).toMatch(/hook.spec.ts \(2 .*\n {2}● a .*\n +Error: no table\n(?! )/);
    expect(stdout).toMatch(/unloaded.spec.ts .*\n {2}● .*\n +no module\n/);
  });
});

it('prints the log and the warnings of failed tests only', () => {
  const logging = (text: string, passes: boolean) => `it('x', () => {
    process.stdout.write(${JSON.stringify(text)} + ' line');
    process.emitWarning(${JSON.stringify(text)} + ' warning');
    assert(${passes});
  });`;
  const { stdout, stderr } = runInCi({
    passing: logging('provoked', true),
    failing: logging('provoked', true) + logging('unexpected', false),
  });
  expect(stderr).toMatch(/unexpected line.*unexpected warning/);
  expect(stdout + stderr).not.toMatch(/provoked (line|warning)/);
});
