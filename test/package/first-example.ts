import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from '../../scripts/run.mjs';
import { freePort } from '../support/network/ports.js';
import { until } from '../support/until.js';

const START_LIMIT_MS = 60_000;

/** The arguments of the README's `npm install`, with the path of the tarball. */
export async function readmePackages(tarball: string): Promise<string[]> {
  const readme = await readFile(join(root, 'README.md'), 'utf8');
  const packages = /^npm install ([^#\n]+)/m.exec(readme)?.[1]?.trim().split(' ');
  assert(packages, 'README.md must have a line that starts with "npm install"');
  return packages.map((name) => (name.endsWith('.tgz') ? tarball : name));
}

/** The README's `main.ts`, with the test's Redis URL. */
export async function firstExample(redisUrl: string): Promise<string> {
  const readme = await readFile(join(root, 'README.md'), 'utf8');
  const example = /^```ts\n\/\/ src\/main\.ts\n(.*?)^```$/ms.exec(readme)?.[1];
  assert(example, 'README.md must have a TypeScript block that starts with "// src/main.ts"');
  const url = 'redis://localhost:6379';
  assert.equal(example.split(url).length, 2, `the first example must contain exactly one ${url}`);
  return example.replace(url, redisUrl);
}

/** Starts the example. Of two concurrent buyers of a seat and a later one, only one may succeed, and the job must run. */
export async function sellSeatOnce(folder: string, program: string): Promise<void> {
  const port = await freePort();
  const env = { ...process.env, PORT: String(port) };
  const app = spawn(process.execPath, [program], { cwd: folder, env, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [app.stdout, app.stderr])
    stream.on('data', (chunk: Buffer) => (output += String(chunk)));
  const closed = once(app, 'close');
  const url = `http://127.0.0.1:${port}/seats`;
  const buy = async (seat: string): Promise<number> =>
    (await fetch(`${url}/${seat}`, { method: 'POST' })).status;
  const isUp = (): Promise<boolean> =>
    fetch(url).then(
      () => true,
      () => false,
    );
  try {
    const untilMs = performance.now() + START_LIMIT_MS;
    while (!(await isUp()) && app.exitCode === null && performance.now() < untilMs) await sleep(50);
    const seat = randomUUID();
    const answers = [...(await Promise.all([buy(seat), buy(seat)])), await buy(seat)];
    assert.deepEqual(
      answers.toSorted((a, b) => a - b),
      [201, 409, 409],
    );
    await until(() => output.includes('Seats sold: '), 'the leader prints its report');
  } catch (error) {
    throw new Error(`${program} did not do what the README says\n${output}`, { cause: error });
  } finally {
    app.kill();
    await closed;
  }
}
