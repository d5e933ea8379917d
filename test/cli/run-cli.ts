import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { runCommandLine } from '../../lib/cli/run.js';
import { inTime } from './in-time.js';

/** Runs the CLI in this process, without input. */
export async function runCli(...args: string[]): Promise<{ code: number; output: string; notes: string }> {
  const [output, notes] = [new PassThrough(), new PassThrough()];
  const environment = { PATH: process.env['PATH'] };
  const code = await runCommandLine(args, { input: Readable.from([]), output, notes, environment });
  return inTime({ code, output: await text(output.end()), notes: await text(notes.end()) });
}
