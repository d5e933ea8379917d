/**
 * Prepares `.tmp/compat` for `npm run compat`. For each release, `<commit>/package` is its library, built from the git
 * history, and `<commit>/tests` has its tests, rewired to the current library.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import ts from 'typescript';
import { RELEASES } from '../../test/compat/releases/index.mjs';
import { renameTerms } from '../../test/compat/releases/wording.mjs';
import { root, run, script } from '../run.mjs';
import { compile } from '../ts-hooks.mjs';

/** @typedef {import('../../test/compat/releases/index.mjs').Release} Release */

const FOLDER = join(root, '.tmp/compat');

/** Test infrastructure that is taken from the working tree, which knows where servers are and how to start them. */
const CURRENT_SUPPORT = [
  'test/support/processes/compiled-library.ts',
  'test/support/servers/mariadb-server.ts',
  'test/support/servers/postgres-server.ts',
  'test/support/servers/zookeeper-server.ts',
];

const PROGRAMS = 'scripts/servers/programs.mjs';

/** Modules without a public name. A released test that imports one gets the copy of its own release. */
const INTERNAL =
  /\/(lease|options|lock-spans|server-attributes|ledger|runner-of|runtime-of|guard-runner|job-log-client|output-state|memory-[a-z-]+-store|overload-detector|timeouts|event-dispatch|open-report-store|boundaries\/[a-z-]+)$/;

/** @param {string} commit @param {string} target @param {...string} paths */
function checkOut(commit, target, ...paths) {
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target, { recursive: true });
  const archive = execFileSync('git', ['archive', commit, ...paths], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['x', '-C', target], { input: archive });
}

/** @param {string} file @param {(text: string) => string} change */
function edit(file, change) {
  writeFileSync(file, change(readFileSync(file, 'utf8')));
}

/**
 * Replaces a released file with a module of the working tree.
 * @param {string} file
 * @param {string} path relative to the repository root
 */
function reexport(file, path) {
  const specifier = relative(dirname(file), join(root, path)).replace(/\.ts$/, '.js');
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `export * from '${specifier}';\n`);
}

/**
 * Compiles with tsc alone, so that the build tools of a release need not stay installed.
 * @param {Release} release
 */
async function buildPackage({ commit, project, generator, entries }) {
  const folder = join(FOLDER, commit, 'package');
  const marker = join(folder, 'built');
  if (existsSync(marker)) return;
  await run('git', ['cat-file', '-e', `${commit}^{commit}`]).catch((cause) => {
    throw new Error(`The released commit ${commit} is not in this clone. Run \`git fetch --unshallow\`.`, {
      cause,
    });
  });
  checkOut(commit, folder, 'lib', 'package.json', 'scripts', 'tsconfig.base.json', project);
  if (generator) await (await import(pathToFileURL(join(folder, generator)).href)).default();
  await run('tsc', ['-p', project, '--outDir', 'dist', '--importHelpers', 'false'], { cwd: folder });
  const exports = Object.fromEntries(
    Object.entries(entries).map(([name, source]) => [
      name === 'index' ? '.' : `./${name}`,
      { import: { types: `./dist/${source}.d.ts`, default: `./dist/${source}.js` } },
    ]),
  );
  edit(join(folder, 'package.json'), (text) => JSON.stringify({ ...JSON.parse(text), exports }));
  writeFileSync(marker, '');
}

/** @param {Release} release */
function prepareTests(release) {
  const { commit, excluded, replacements } = release;
  const folder = join(FOLDER, commit, 'tests');
  checkOut(commit, folder, 'test', 'sample', 'scripts');
  const tests = join(folder, 'test');
  const sources = readdirSync(tests, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => join(tests, name));
  for (const source of sources) rewireImports(source, release);
  for (const path of CURRENT_SUPPORT) {
    // the support folder of the first two releases is flat
    const released = join(
      folder,
      existsSync(join(folder, path)) ? path : path.replace(/support[/]\w+/, 'support'),
    );
    reexport(released, path);
  }
  // only the working tree knows where the servers are
  for (const path of ['scripts/servers.mjs', PROGRAMS]) reexport(join(folder, path), PROGRAMS);
  for (const { file, title, why } of excluded) {
    removeTest(join(tests, file), title);
    console.log(`${commit}: excluded "${title}": ${why}`);
  }
  for (const { file, before, now } of replacements)
    edit(join(tests, file), (text) => {
      if (!text.includes(before)) throw new Error(`${file} of ${commit} does not contain: ${before}`);
      return text.replaceAll(before, () => now);
    });
  for (const source of sources) edit(source, renameTerms);
}

/**
 * Replaces imports of source files with imports of entry points.
 * @param {string} file
 * @param {Release} release
 */
function rewireImports(file, { commit, entries }) {
  /** @param {string} source a path in `lib`, without its extension */
  const specifierOf = (source) => {
    // the CLI has no entry point: its API is its arguments
    if (source === 'cli/run') return relative(dirname(file), join(root, 'lib/cli/run.js'));
    if (INTERNAL.test(source))
      return relative(dirname(file), join(FOLDER, commit, `package/dist/${source}.js`));
    const entry = Object.entries(entries).find(([, index]) => source.startsWith(`${dirname(index)}/`));
    return entry ? `nestjs-interlock/${entry[0]}` : 'nestjs-interlock';
  };
  edit(file, (text) =>
    text
      .replace(/\bLocks\b(?=.* from '[./]+lib[/]core[/]locks\.js')/, 'LockService as Locks')
      .replace(/'[./]+lib[/]([^']+)\.js'/g, (_, source) => `'${specifierOf(source)}'`),
  );
}

/** @param {string} file @param {string} title */
function removeTest(file, title) {
  /** @param {ts.Node} node @returns {ts.Node | undefined} */
  const find = (node) => {
    const [name] = ts.isCallExpression(node) ? node.arguments : [];
    return name && ts.isStringLiteral(name) && name.text === title ? node : ts.forEachChild(node, find);
  };
  edit(file, (text) => {
    const test = find(ts.createSourceFile(file, text, ts.ScriptTarget.Latest));
    if (!test) throw new Error(`${file} has no test "${title}".`);
    return text.slice(0, test.pos) + text.slice(test.end);
  });
}

/** In each copy of the applications, `nestjs-interlock` resolves to the package that contains the copy. */
async function copyApplications() {
  const sources = join(root, 'test/compat/apps');
  for (const name of readdirSync(sources)) {
    const source = join(sources, name);
    const code = await compile(pathToFileURL(source).href, readFileSync(source, 'utf8'));
    for (const version of ['current', ...RELEASES.map(({ commit }) => commit)]) {
      const folder = join(FOLDER, version, 'package/apps');
      mkdirSync(folder, { recursive: true });
      writeFileSync(join(folder, name.replace(/\.ts$/, '.js')), code);
    }
  }
}

await script(async () => {
  // `tsconfig.programs.json` compiles the tests of every release that is there.
  for (const name of existsSync(FOLDER) ? readdirSync(FOLDER) : [])
    rmSync(join(FOLDER, name, 'tests'), { recursive: true, force: true });
  for (const release of RELEASES) {
    await buildPackage(release);
    prepareTests(release);
  }
  await copyApplications();
});
