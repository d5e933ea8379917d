import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { writeLaunchers } from '../../../scripts/servers/debian-servers.mjs';

const ROOT = join(import.meta.dirname, '../../..');
const UNPACKED = 'checkout/.tmp/servers/root/usr/bin';

let scratch = '';
beforeEach(() => {
  scratch = mkdtempSync(join(tmpdir(), 'interlock-launchers-'));
  mkdirSync(join(scratch, UNPACKED), { recursive: true });
});
afterEach(() => rmSync(scratch, { recursive: true }));

function writeProgram(path: string, body: string): void {
  mkdirSync(dirname(join(scratch, path)), { recursive: true });
  writeFileSync(join(scratch, path), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
}

/** Runs a copy of the scripts in `tree`, on a machine whose programs are in `machine`. */
function writeLaunchersIn(tree: string): void {
  for (const part of ['package.json', 'scripts/run.mjs', 'scripts/servers'])
    cpSync(join(ROOT, part), join(scratch, tree, part), { recursive: true });
  const code = `import('./scripts/servers/debian-servers.mjs').then((it) => it.${writeLaunchers.name}('../machine'))`;
  execFileSync(process.execPath, ['-e', code], { cwd: join(scratch, tree) });
}

const outputOf = (launcher: string): string =>
  execFileSync(join(scratch, 'checkout/.tmp/servers/bin', launcher), { encoding: 'utf8' });

test("launches Debian's Redis, which is a link into a client package that the machine has", () => {
  symlinkSync('redis-check-rdb', join(scratch, UNPACKED, 'redis-server'));
  writeProgram('machine/redis-check-rdb', 'basename "$0"');
  writeLaunchersIn('checkout');
  expect(outputOf('redis-server')).toBe('redis-server\n');
});

test.each([
  ['the installed one', false, 'installed\n'],
  ['the unpacked one, if there is one', true, 'unpacked\n'],
])("gives MariaDB's installer its client program: %s", (_, isUnpacked, output) => {
  writeProgram(`${UNPACKED}/mariadb-install-db`, '"${1#--basedir=}/bin/my_print_defaults"');
  writeProgram('machine/my_print_defaults', 'echo installed');
  if (isUnpacked) writeProgram(`${UNPACKED}/my_print_defaults`, 'echo unpacked');
  writeLaunchersIn('checkout');
  expect(outputOf('mariadb-install-db')).toBe(output);
});

test('a launcher outlives the temporary tree that wrote it', () => {
  writeProgram(`${UNPACKED}/wrk`, 'echo wrk');
  mkdirSync(join(scratch, 'tree/.tmp'), { recursive: true });
  symlinkSync(join(scratch, 'checkout/.tmp/servers'), join(scratch, 'tree/.tmp/servers'));
  writeLaunchersIn('tree');
  rmSync(join(scratch, 'tree'), { recursive: true });
  expect(outputOf('wrk')).toBe('wrk\n');
});
