/** `npm run test:all`. The run takes hours, so a failed stage does not stop the later ones. */
import { spawnSync } from 'node:child_process';
import { root } from '../run.mjs';

const STAGES = [
  'node scripts/test/main.mjs --tier all',
  'npm run outages -- --seconds 600',
  'npm run compat',
  'npm run test:servers',
  'npm run smoke',
  'npm run model',
  'npm run simulate -- --seeds 100000 --for 300',
  'npm run simulate -- --redlock --seeds 20000 --for 300',
  'npm run versions',
];

const report = STAGES.map((command) => {
  console.log(`\n==> ${command}`);
  const startedAt = performance.now();
  const { status } = spawnSync(command, { cwd: root, stdio: 'inherit', shell: true });
  if (status !== 0) process.exitCode = 1;
  const seconds = String(Math.round((performance.now() - startedAt) / 1000));
  return `${status === 0 ? '✔' : '✘'} ${seconds.padStart(6)} s  ${command}`;
});
console.log(`\n${report.join('\n')}`);
