#!/usr/bin/env node
/** The `nestjs-interlock` executable. */
import { runCommandLine } from './run.js';

// the reader may close the pipe early, as in `… | head`
process.stdout.on('error', () => process.exit(0));
// a closed pipe or terminal must not end `lock` while its command runs
process.stderr.on('error', () => undefined);

const { stdin: input, stdout: output, stderr: notes, env: environment } = process;
void runCommandLine(process.argv.slice(2), { input, output, notes, environment }).then((code) => {
  process.exitCode = code;
});
