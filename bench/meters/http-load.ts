import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { findProgram } from '../../scripts/servers/programs.mjs';
import { spread } from '../harness/cores.js';

const MS_PER_UNIT: Readonly<Record<string, number>> = { us: 0.001, ms: 1, s: 1_000 };

/**
 * Requests a URL with wrk, which leaves nearly all CPU time to the server.
 * @throws Error if a request fails
 */
export async function httpLoad(
  url: string,
  connections: number,
  seconds: number,
): Promise<{ perSecond: number; p99Ms: number }> {
  const args = ['-t1', `-c${connections}`, `-d${seconds}s`, '--timeout', '10s', '--latency', url];
  const running = promisify(execFile)(findProgram('wrk') ?? 'wrk', args);
  if (running.child.pid !== undefined) spread(running.child.pid);
  const { stdout } = await running;
  if (/Non-2xx|Socket errors/.test(stdout)) throw new Error(`Requests to ${url} failed:\n${stdout}`);
  const [, p99, unit = ''] = /^\s*99%\s+([\d.]+)(\w+)/m.exec(stdout) ?? [];
  return {
    perSecond: Number(/Requests\/sec:\s+(\S+)/.exec(stdout)?.[1]),
    p99Ms: Number(p99) * (MS_PER_UNIT[unit] ?? NaN),
  };
}
