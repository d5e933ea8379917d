import { createHash, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { root } from '../../../scripts/run.mjs';
import { asUser, UNPRIVILEGED } from '../processes/guarded-process.js';
import { run } from './database-server.js';

const TEMPLATES = join(root, '.tmp/templates');

type Command = readonly [program: string, ...args: string[]];

/**
 * Creates the data directory `data` of a new server in `folder`. Initializing one takes about a second, so the first
 * result is kept as a template for later servers. It is an archive, which preserves the owner and mode of each file.
 *
 * @param printVersion prints the server's version, which decides the format of the data
 * @param initialize creates `data`; runs in `folder`
 */
export async function createDataDirectory(
  folder: string,
  printVersion: Command,
  initialize: Command,
): Promise<void> {
  const { stdout: version } = await run(printVersion[0], printVersion.slice(1));
  const [program, ...args] = initialize;
  const options = args.map((arg) => arg.replace(folder, ''));
  // The files belong to the user who created them, and initdb records the time zone.
  const inputs = JSON.stringify([version, program, options, process.getuid?.(), process.env['TZ']]);
  const template = join(TEMPLATES, `${createHash('sha256').update(inputs).digest('hex')}.tar`);
  if (existsSync(template)) {
    await run('tar', ['-xpf', template], { cwd: folder });
    return;
  }
  await run(...asUser(UNPRIVILEGED, program, args), { cwd: folder });
  // The checkout may be read-only or belong to another user. The next server then initializes its own directory.
  await save(folder, template).catch(() => undefined);
}

/** Other workers look for the template at any time, so it gets its name only when it is complete. */
async function save(folder: string, template: string): Promise<void> {
  const draft = `${template}.${randomUUID()}`;
  await mkdir(dirname(template), { recursive: true });
  try {
    await run('tar', ['-cf', draft, 'data'], { cwd: folder });
    await rename(draft, template);
  } finally {
    await rm(draft, { force: true });
  }
}
