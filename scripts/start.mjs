/** `npm start -- [sample] [flags]`: runs a sample from source. The default is sample 01. */
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './run.mjs';

const table = readFileSync(join(root, 'sample/README.md'), 'utf8');
/** Folder and description of each sample, from the README's table. */
const samples = [...table.matchAll(/^\| \[(\d\d-\S+)\]\S* +\| (.+?) +\|/gm)].map(
  ([, folder = '', shows = '']) => ({
    folder,
    shows,
  }),
);
const LIST = `${samples.map(({ folder, shows }) => `  ${folder.padEnd(22)}${shows}`).join('\n')}

\`npm start\` runs sample 01, \`npm start -- 02\` runs sample 02, and \`npm start -- 02 --help\` lists its flags.`;

const args = process.argv.slice(2);
const name = args[0]?.startsWith('-') === false ? args.shift() : '01';
const sample = samples.find(
  ({ folder }) => folder === name || folder.startsWith(`${name?.padStart(2, '0')}-`),
);

if (process.argv[2] === '--help') {
  console.log(`npm start -- [sample] [flags]\n\n${LIST}`);
} else if (!sample) {
  console.error(`Unknown sample "${name}". Available samples:\n\n${LIST}`);
  process.exitCode = 2;
} else if (sample.folder === '00-starter') {
  printStarterSetup();
} else {
  run(`sample/${sample.folder}/main.ts`);
}

/** The starter installs its own dependencies, so it cannot run from this checkout like the other samples. */
function printStarterSetup() {
  const readme = 'sample/00-starter/README.md';
  const [, install] = /^```sh\s+(.*?)^```/ms.exec(readFileSync(join(root, readme), 'utf8')) ?? [];
  console.log('The starter is a standalone project. To copy, install and run it:\n');
  console.log(`${install}npm start`.replaceAll(/^/gm, '  '));
  console.log(`\nSee ${readme} for its tests and for running two instances.`);
}

/** @param {string} file */
function run(file) {
  const child = spawn(process.execPath, ['--import', './scripts/ts.mjs', file, ...args], {
    cwd: root,
    stdio: 'inherit',
  });
  // Terminal signals reach the child directly, but a signal sent only to this process must be forwarded.
  for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP']))
    process.on(signal, () => {
      // On Windows, `kill` would end the child before its cleanup.
      if (process.platform !== 'win32') child.kill(signal);
    });
  child.on('exit', (code, signal) => {
    process.exitCode = code ?? (signal ? 1 : 0);
  });
}
