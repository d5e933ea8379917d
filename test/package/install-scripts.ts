/**
 * npm warns about the install scripts of a dependency, and counts `prepare` among them even in a tarball, where it
 * never runs. So the package builds in `prepack`, and in `postprepare`, which npm runs only after installing a
 * checkout's own dependencies: for `npm ci`, and in the temporary clone of an install from git.
 */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';

const INSTALL_SCRIPTS = ['preinstall', 'install', 'postinstall', 'prepare'];

/** @param output what `npm install` printed */
export function assertSilentInstall(output: string): void {
  const warnings = output.split('\n').filter((line) => /^npm warn .*nestjs-interlock@/i.test(line));
  assert.deepEqual(warnings, [], 'npm warns about the package');
}

/**
 * Also fails under an npm that is too old to warn.
 *
 * @param folder the installed package
 */
export async function assertNoInstallScripts(folder: string): Promise<void> {
  const manifest = await readFile(join(folder, 'package.json'), 'utf8');
  const { scripts } = JSON.parse(manifest) as { scripts: object };
  const found = INSTALL_SCRIPTS.filter((name) => name in scripts);
  assert.deepEqual(found, [], 'the package has install scripts');
}
