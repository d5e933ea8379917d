/**
 * The process of one run. It takes a {@link RunPlan} as JSON, prints violations as they occur, and ends with its
 * summary as a line of JSON. A signal or the end of its input stops the servers and ends it early.
 */
import 'reflect-metadata';
import { ServerStartError } from '../../support/servers/server-start-error.js';
import { CrashRun } from './crashes/crash-run.js';
import { CRASH_SERVERS } from './crashes/servers.js';
import { DEPLOYMENTS } from './deployments.js';
import type { RunPlan } from './plan.js';
import { Report } from './report.js';
import { stackOf } from './run-context.js';
import { OutageRun } from './run.js';

const plan = JSON.parse(process.argv[2]!) as RunPlan;
let isExiting = false;
const report = new Report(
  () => performance.now(),
  (text) => isExiting || console.log(text),
);
const starting = start();

async function start(): Promise<{ servers: { stop(): Promise<void> }; run: { execute(): Promise<void> } }> {
  if (plan.faults === 'cuts') {
    const servers = await DEPLOYMENTS[plan.server]();
    return { servers, run: new OutageRun(plan, servers, report) };
  }
  const servers = await CRASH_SERVERS[plan.server].start();
  return { servers, run: new CrashRun(plan, servers, CRASH_SERVERS[plan.server].client, report) };
}

async function exit(code: number, lastLine = ''): Promise<void> {
  if (isExiting) return;
  isExiting = true;
  await (await starting.catch(() => undefined))?.servers.stop();
  process.stdout.write(lastLine && `${lastLine}\n`, () => process.exit(code));
}

// An outage creates thousands of errors, and mapping their stacks would take much of the run's CPU time.
process.setSourceMapsEnabled(false);
// Each instance adds listeners to the process.
process.setMaxListeners(0);
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => exit(1));
process.stdin.on('end', () => exit(1)).resume();
process.stdout.on('error', () => exit(1));
process.on('uncaughtException', (error, origin) => report.violate('uncaught-error', origin, stackOf(error)));

try {
  await (await starting).run.execute();
} catch (error) {
  // Without its servers the run has no cuts, so it is void.
  if (error instanceof ServerStartError) console.log(error.message);
  else report.violate('unexpected-error', 'the run', stackOf(error));
}
await exit(0, JSON.stringify(report.summarize()));
