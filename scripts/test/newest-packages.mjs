/**
 * `npm run test:newest`: runs the tests that depend on other libraries' internals, and the contract of each driver. Peer
 * dependencies and ioredis get the latest release that an application may use, and other packages the newest within
 * their ranges. It works in a copy of the working tree, so the lockfiles here do not change.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root, run, script } from '../run.mjs';
import { ensure } from '../servers/prerequisites.mjs';

const UPDATE_TIMEOUT_MS = 300_000;

/** Each has a lockfile. That of the root includes `test/nest-11`. */
const PACKAGE_FOLDERS = ['.', 'test/companions', 'test/mikro-orm-7', 'test/nest-10'];

/** @param {string} copy */
async function copyWorkingTree(copy) {
  const files = await run('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard']);
  for (const file of files.split('\0'))
    if (file && existsSync(join(root, file))) cpSync(join(root, file), join(copy, file));
  mkdirSync(join(copy, '.tmp'));
  for (const servers of ['.tmp/servers', '.tmp/conda'])
    if (existsSync(join(root, servers))) symlinkSync(join(root, servers), join(copy, servers));
}

/**
 * The peers that accept any version, and ioredis, because an application may supply a client of any version. For the
 * other peers, the tests already use the newest accepted major version.
 */
function unboundedPackages() {
  const { peerDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  return ['ioredis', ...Object.keys(peerDependencies).filter((name) => peerDependencies[name] === '*')];
}

/** @param {string} copy */
async function installNewest(copy) {
  /** @param {string} folder @param {...string} args */
  const npm = (folder, ...args) => run('npm', args, { cwd: join(copy, folder), timeout: UPDATE_TIMEOUT_MS });
  await Promise.all(PACKAGE_FOLDERS.map((folder) => npm(folder, 'update', '--package-lock-only')));
  // Other packages may not accept the latest release of a peer yet, but their ranges are not under test.
  const latest = unboundedPackages().map((name) => `${name}@latest`);
  await npm('.', 'install', '--package-lock-only', '--force', '--save-dev', ...latest);
  // The test command installs the other folders.
  await npm('.', 'ci', '--force');
}

await script(async () => {
  // The copy links to these downloads, which outlive it.
  await ensure(['redis', 'postgres', 'pgbouncer', 'mariadb', 'zookeeper', 'etcd', 'mongodb', 'mysql']);
  const copy = mkdtempSync(join(tmpdir(), 'nestjs-interlock-newest-'));
  process.once('exit', () => rmSync(copy, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  await copyWorkingTree(copy);
  console.log('Installing the newest packages …');
  await installNewest(copy);
  console.log(
    await run('npm', ['ls', '--depth=0', '--workspaces', '--include-workspace-root'], { cwd: copy }),
  );

  const env = { ...process.env, CI: 'true', INTERLOCK_REQUIRE_ALL: 'true' };
  const args = ['scripts/test/main.mjs', '--tier', 'internals'];
  const tests = spawn(process.execPath, args, { cwd: copy, env, stdio: 'inherit' });
  process.prependOnceListener('exit', () => tests.kill());
  const [status] = await once(tests, 'close');
  process.exitCode = status ?? 1;
});
