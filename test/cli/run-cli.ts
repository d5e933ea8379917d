import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { runCommandLine } from '../../lib/cli/run.js';
import { inTime } from './in-time.js';

interface Run {
  code: number;
  output: string;
  notes: string;
}

/** Runs the CLI in this process, without input. */
export function runCli(...args: string[]): Promise<Run> {
  return runCliIn({ PATH: process.env['PATH'], INTERLOCK_PREFIX: 'interlock' }, args);
}

export async function runCliIn(environment: NodeJS.ProcessEnv, args: readonly string[]): Promise<Run> {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const code = await runCommandLine(args, { input: Readable.from([]), output, notes, environment });
  return inTime({ code, output: await text(output.end()), notes: await text(notes.end()) });
}
