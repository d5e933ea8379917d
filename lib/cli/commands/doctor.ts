import type { Locks } from '../../core/locks.js';
import { systemClock } from '../../common/time/clock.js';
import { msText, type CommandIo } from '../command-io.js';
import { withHints } from '../error-hints.js';

const WAIT_MS = 5_000;

interface Finding {
  readonly check: string;
  readonly result: 'well' | 'warning' | 'wrong';
  readonly says: string;
  readonly ms?: number;
}

const SYMBOLS = { well: '✔', warning: '!', wrong: '✘' } as const;

/**
 * The `doctor` command: checks the connection, server health, locking and handoff.
 *
 * @param warnings returns backend-specific diagnostics
 */
export async function doctor(
  locks: Locks,
  io: CommandIo,
  warnings: () => Promise<readonly string[]>,
): Promise<number> {
  const findings: Finding[] = [];
  const report = (finding: Finding): void => {
    findings.push(finding);
    if (!io.json) io.print(finding, () => `${SYMBOLS[finding.result]} ${finding.says}`);
  };
  const started = await runCheck('start', report, async () => {
    const reports: string[] = [];
    const subscription = locks.events$.subscribe((event) => {
      if (event.type === 'backend-error') reports.push(withHints(event.error));
    });
    await locks.start();
    subscription.unsubscribe();
    for (const says of reports) report({ check: 'start', result: 'warning', says });
    return `connected to ${locks.about.backend}`;
  });
  if (started) {
    await checkServers(locks, report);
    await runCheck('lock', report, () => checkLock(locks));
    await runCheck('hand-off', report, () => checkHandoff(locks));
    const others = await warnings().catch((error: unknown) => [withHints(error)]);
    for (const says of others) report({ check: 'database', result: 'warning', says });
  }
  const isHealthy = findings.every(({ result }) => result !== 'wrong');
  if (io.json) io.print({ well: isHealthy, findings }, () => '');
  return isHealthy ? 0 : 1;
}

async function runCheck(
  check: string,
  report: (finding: Finding) => void,
  work: () => Promise<string>,
): Promise<boolean> {
  const startMs = systemClock.now();
  try {
    const says = await work();
    const ms = systemClock.now() - startMs;
    report({ check, result: 'well', says: `${says} (${msText(ms)})`, ms });
    return true;
  } catch (error) {
    report({ check, result: 'wrong', says: withHints(error) });
    return false;
  }
}

async function checkServers(locks: Locks, report: (finding: Finding) => void): Promise<void> {
  const health = await locks.health({ timeout: '2s' });
  for (const { node, role, state, latencyMs, version, spare, error } of health.nodes) {
    const why = error === undefined ? 'no reason reported' : withHints(error);
    const what = [node, role, version].filter(Boolean).join('  ');
    if (state === 'up') {
      const took = latencyMs === undefined ? '' : ` (${msText(latencyMs)})`;
      report({
        check: 'servers',
        result: 'well',
        says: what + took,
        ...(latencyMs !== undefined && { ms: latencyMs }),
      });
    } else {
      const result = spare || health.status === 'degraded' ? 'warning' : 'wrong';
      report({ check: 'servers', result, says: `${what}  is down: ${why}` });
    }
  }
  for (const says of new Set(health.nodes.map(({ warning }) => warning)))
    if (says !== undefined) report({ check: 'servers', result: 'warning', says });
  if (health.nodes.length === 0)
    report({ check: 'servers', result: 'wrong', says: health.error ?? 'no server' });
}

async function checkLock(locks: Locks): Promise<string> {
  const lease = await locks.acquire(`doctor:${process.pid}`, { wait: 0, ttl: '10s' });
  const wasHeld = await lease.release();
  if (!wasHeld) throw new Error('The test lock was acquired, but was lost before its release.');
  return `acquired and released a lock, fencing token ${lease.fence}`;
}

/** Measures a handoff, which shows whether waiters are notified or have to poll. */
async function checkHandoff(locks: Locks): Promise<string> {
  const key = `doctor:${process.pid}:hand-off`;
  const first = await locks.acquire(key, { wait: 0, ttl: '10s' });
  const waiting = new Promise<void>((resolve) => {
    const subscription = locks.events$.subscribe(({ type }) => {
      if (type !== 'waiting') return;
      subscription.unsubscribe();
      resolve();
    });
  });
  const second = locks.acquire(key, { wait: WAIT_MS, ttl: '10s' });
  await Promise.race([waiting, second]);
  const releasedAtMs = systemClock.now();
  await first.release();
  const lease = await second;
  const tookMs = systemClock.now() - releasedAtMs;
  await lease.release();
  if (lease.fence <= first.fence)
    throw new Error(`The fencing token did not increase: ${first.fence} was followed by ${lease.fence}.`);
  return `handed a lock to a waiter ${msText(tookMs)} after its release`;
}
