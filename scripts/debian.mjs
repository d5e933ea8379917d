/** Downloads Debian or Ubuntu packages and unpacks them into a folder. Needs no privileges and installs nothing. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from './run.mjs';

const TIMEOUT_MS = 300_000;

/**
 * Unpacks each group of packages, with the dependencies that the machine lacks. A failed group does not stop the others.
 * @param {string} folder
 * @param {readonly (readonly string[])[]} groups
 * @param {(error: unknown) => void} onFailure
 */
export async function unpack(folder, groups, onFailure) {
  if (!existsSync('/usr/bin/apt-get')) throw new Error('Servers are downloaded only on Debian and Ubuntu.');
  const state = mkdtempSync(join(tmpdir(), 'interlock-apt-'));
  const archives = join(state, 'archives');
  const config = join(state, 'apt.conf');
  /** @param {string[]} args */
  const apt = (...args) => run('apt-get', ['-qq', '-c', config, ...args], { timeout: TIMEOUT_MS });
  try {
    for (const path of [folder, join(state, 'lists/partial')]) mkdirSync(path, { recursive: true });
    writeFileSync(config, aptConfig(state));
    await apt('update');
    for (const packages of groups) {
      mkdirSync(join(archives, 'partial'), { recursive: true });
      try {
        await apt('install', '--download-only', '--no-install-recommends', ...packages);
        for (const file of readdirSync(archives))
          if (file.endsWith('.deb')) await run('dpkg-deb', ['--extract', join(archives, file), folder]);
      } catch (error) {
        onFailure(error);
      }
      rmSync(archives, { recursive: true });
    }
  } finally {
    rmSync(state, { recursive: true, force: true });
  }
}

/**
 * Keeps apt's lists and downloads in `state`, and turns off the hooks that would write elsewhere.
 * @param {string} state
 */
function aptConfig(state) {
  return `
Dir::State "${state}";
Dir::State::status "/var/lib/dpkg/status";
Dir::Cache "${state}";
Debug::NoLocking "true";
APT::Sandbox::User "root";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
`;
}
