/**
 * `npm run outages`: cuts the network of many instances at random, and checks the manual's guarantees.
 * `--servers etcd,postgres` selects servers, `--seconds N` sets the length of each run, `--seed N` repeats its choices,
 * `--victims N` sets the number of instances, and `--concurrency N` how many servers run at once.
 * The exit code is 1 if a run failed, and otherwise 2 if a run was void.
 */
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { ensure } from '../../../scripts/servers/prerequisites.mjs';
import { commandOf, SERVER_NAMES, type RunPlan, type ServerName } from './plan.js';
import type { Summary } from './report.js';
import { RunProcess } from './run-process.js';

const { values } = parseArgs({
  options: {
    servers: { type: 'string', default: SERVER_NAMES.join() },
    seconds: { type: 'string', default: '60' },
    seed: { type: 'string', default: String(randomInt(1, 1_000_000)) },
    victims: { type: 'string', default: '12' },
    concurrency: { type: 'string', default: '2' },
  },
});
const [seconds, seed, victims] = [integerOf('seconds'), integerOf('seed'), integerOf('victims')];
const concurrency = integerOf('concurrency');
const servers = [...new Set(values.servers.split(','))].map(serverOf);
await ensure();
if (servers.some((server) => server.startsWith('mongodb'))) await ensure(['mongodb']);

const waiting = servers.map((server): RunPlan => ({ server, seed, seconds, victims }));
const running = new Set<RunProcess>();
const summaries = new Map<ServerName, Summary | undefined>();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, interrupt);

console.log(`Seed ${seed}, ${seconds} s per server`);
await Promise.all(Array.from({ length: concurrency }, runWaiting));
console.table(Object.fromEntries(servers.map((server) => [server, rowOf(summaries.get(server))])));
const verdicts = servers.map((server) => summaries.get(server)?.verdict ?? 'failed');
process.exitCode = verdicts.includes('failed') ? 1 : verdicts.includes('void') ? 2 : 0;

function integerOf(option: Exclude<keyof typeof values, 'servers'>): number {
  if (!/^[1-9]\d*$/.test(values[option]))
    throw new Error(`--${option} is ${values[option]}; give a positive integer.`);
  return Number(values[option]);
}

function serverOf(name: string): ServerName {
  const server = SERVER_NAMES.find((each) => each === name);
  if (!server) throw new Error(`--servers names ${name}; choose from ${SERVER_NAMES.join(', ')}.`);
  return server;
}

function interrupt(): void {
  waiting.length = 0;
  for (const run of running) void run.stop();
}

async function runWaiting(): Promise<void> {
  for (let plan = waiting.shift(); plan; plan = waiting.shift()) {
    const { server } = plan;
    const print = (line: string): void => console.log(`${server}: ${line}`);
    const run = new RunProcess(plan, print);
    running.add(run);
    const summary = await run.summary;
    running.delete(run);
    summaries.set(server, summary);
    const violations = Object.entries(summary?.violations ?? {}).map(([kind, count]) => `${kind}: ${count}`);
    print([rowOf(summary).verdict, ...violations, ...(summary?.voidReasons ?? [])].join('; '));
    if (summary?.verdict !== 'passed') print(`To repeat seed ${seed}: ${commandOf(plan)}`);
  }
}

function rowOf(summary: Summary | undefined): { readonly verdict: string; readonly violations?: number } {
  if (!summary) return { verdict: 'unfinished' };
  const violations = Object.values(summary.violations).reduce((sum, count) => sum + count, 0);
  return { ...summary.counts, violations, verdict: summary.verdict };
}
