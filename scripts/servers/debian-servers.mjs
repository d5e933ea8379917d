/** Unpacks Debian's servers into `.tmp/servers`, with a launcher for each program that sets its library path. */
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { unpack, unpackFromRelease } from './debian-packages.mjs';
import { downloadFolder } from './download-folder.mjs';

const FOLDER = downloadFolder('servers');
/** Where the launchers are. */
export const LAUNCHERS = join(FOLDER, 'bin');

/** It needs no launcher, because it links only the C library. */
export const PROMTOOL = join(FOLDER, 'root', 'usr', 'bin', 'promtool');

/** Where the classes of programs in Java are. */
export const JARS = join(FOLDER, 'root', 'usr', 'share', 'java');

/**
 * Redis and MariaDB expect these programs beside their own. They belong to the client packages, which apt does not
 * download if the machine has them.
 */
const CLIENT_PROGRAMS = ['redis-check-rdb', 'my_print_defaults'];

/**
 * Adds to what was unpacked before.
 * @param {readonly (readonly string[])[]} groups the packages of each program
 * @param {(error: unknown) => void} onFailure
 */
export async function unpackServers(groups, onFailure) {
  await unpack(join(FOLDER, 'root'), groups, onFailure);
  writeLaunchers();
}

/** @param {string} installed the folder of the machine's own programs */
export function writeLaunchers(installed = '/usr/bin') {
  const usr = join(FOLDER, 'root', 'usr');
  for (const folder of [LAUNCHERS, join(usr, 'bin')]) mkdirSync(folder, { recursive: true });
  for (const program of CLIENT_PROGRAMS) {
    const [source, copy] = [join(installed, program), join(usr, 'bin', program)];
    if (existsSync(source) && !existsSync(copy)) copyFileSync(source, copy);
  }
  launch(join(usr, 'bin'), ['redis-server', 'etcd', 'etcdctl', 'spin', 'prometheus', 'wrk']);
  // the client loads MySQL's default authentication plugin from this folder
  const plugins = namesIn(join(usr, 'lib'))
    .map((name) => join(usr, 'lib', name, 'libmariadb3', 'plugin'))
    .find((path) => existsSync(path));
  launch(join(usr, 'bin'), ['mariadb', 'mariadb-dump'], plugins && `--plugin-dir=${plugins}`);
  launch(join(usr, 'lib', 'chromium'), ['chromium']);
  launch(join(usr, 'sbin'), ['pgbouncer', 'nats-server']);
  // last, where it overrules its own defaults
  launch(join(usr, 'bin'), ['mariadb-install-db'], `--basedir=${usr}`);
  launch(join(usr, 'sbin'), ['mariadbd'], `--basedir=${usr}`);
  const versions = join(usr, 'lib', 'postgresql');
  for (const version of namesIn(versions))
    launch(join(versions, version, 'bin'), ['initdb', 'postgres', 'pg_dump', 'psql']);
  const machines = join(usr, 'lib', 'jvm');
  for (const machine of namesIn(machines)) {
    if (!existsSync(join(machines, machine, 'bin', 'java'))) continue;
    findSettings(join(machines, machine));
    launch(join(machines, machine, 'bin'), ['java']);
  }
}

/**
 * Unpacks etcd 3.5 from Debian 13, apart from the other servers. It needs only glibc 2.34.
 * @returns {Promise<string>} the folder of its programs
 */
export async function unpackEtcd35() {
  const folder = join(FOLDER, 'etcd-3.5');
  if (!existsSync(join(folder, 'installed'))) {
    await unpackFromRelease(folder, 'trixie', ['etcd-server', 'etcd-client']);
    writeFileSync(join(folder, 'installed'), '');
  }
  return join(folder, 'usr', 'bin');
}

/**
 * Java has links to its settings in `/etc`, where they are not.
 * @param {string} folder
 */
function findSettings(folder) {
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })) {
    const file = join(entry.parentPath, entry.name);
    if (!entry.isSymbolicLink() || !readlinkSync(file).startsWith('/etc/')) continue;
    const target = join(FOLDER, 'root', readlinkSync(file));
    rmSync(file);
    symlinkSync(target, file);
  }
}

/**
 * @param {string} folder where the programs are
 * @param {readonly string[]} programs
 * @param {string} [setting]
 */
function launch(folder, programs, setting = '') {
  const paths = ['usr/lib', 'lib']
    .map((name) => join(FOLDER, 'root', name))
    .flatMap((lib) =>
      namesIn(lib)
        .filter((name) => name.includes('-linux-gnu'))
        .map((name) => join(lib, name)),
    )
    // libpulse, which Chromium links, keeps a library of its own in a subfolder
    .flatMap((path) => [path, join(path, 'pulseaudio')])
    .join(':');
  for (const program of programs) {
    const file = join(folder, program);
    if (!existsSync(file)) continue;
    const text = `#!/bin/sh\nLD_LIBRARY_PATH=${quoted(paths)} exec ${quoted(file)} "$@" ${setting && quoted(setting)}\n`;
    writeFileSync(join(LAUNCHERS, program), text, { mode: 0o755 });
  }
}

/** @param {string} text for the shell */
const quoted = (text) => `'${text.replaceAll("'", `'\\''`)}'`;

/** @param {string} folder */
const namesIn = (folder) => (existsSync(folder) ? readdirSync(folder) : []);
