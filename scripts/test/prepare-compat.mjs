/**
 * Prepares `.tmp/compat` for `npm run compat`. For each release, `<version>/package` is its library, built from the git
 * history, `<version>/tests` has its tests, rewired to the current entry points, and `<version>/specs.json` selects those
 * that have been edited since. From 0.5, they run in `<version>/checkout` instead, on the current `lib` with its internals.
 */
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import picomatch from 'picomatch';
import ts from 'typescript';
import { editedRanges, markTests, selectSpecs } from '../../test/compat/edited-tests.mjs';
import { RELEASES, releasesFrom, successorOf } from '../../test/compat/releases/index.mjs';
import { renameTerms, reword } from '../../test/compat/releases/wording.mjs';
import { root, run, script } from '../run.mjs';
import { ensure } from '../servers/prerequisites.mjs';
import { compile } from '../ts-hooks.mjs';
import { modulesOf, tierOf } from './plan.mjs';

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

/** A checkout of a release uses these of the working tree. */
const CURRENT_PATHS = [
  'lib',
  'dist',
  'package.json',
  'node_modules',
  'test/brokers/node_modules',
  'test/companions/node_modules',
  'test/nest-10/node_modules',
  'test/nest-11/node_modules',
  'scripts/servers',
  'scripts/register-hooks.mjs',
  'scripts/ts.mjs',
  'scripts/ts-hooks.mjs',
];

/** The subject of these specs is the repository: its manual, its tools or the text of its source. */
const REPOSITORY_SPECS = [
  '*',
  '{bench,compat,docs,faults/{checkers,matrix,simulator},models/simulator,monitoring,package,sample,support}/**',
  '**/{mutants,patches,matrix,call-cost}.*',
];

/** These start servers and poll, so their assertions say nothing about the library. */
const isInfrastructure = picomatch('test/support/{until.ts,servers/**}');

/** The internals of the releases before 0.5 are gone, so only their tests of applications and the CLI can run. */
const PROGRAM_SPECS = [
  '{cli,e2e,jobs,once,testing}/*',
  'console/{access,jobs}',
  'latches/module',
  'queues/consumes',
];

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
async function buildPackage({ version, commit, project, generator, entries }) {
  const folder = join(FOLDER, version, 'package');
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

/** @param {Release} release @param {boolean} willRun whether these tests are run, and not only compiled */
function prepareTests(release, willRun) {
  const { version, commit, excluded, replacements } = release;
  const folder = join(FOLDER, version, 'tests');
  checkOut(commit, folder, 'test', 'sample', 'scripts');
  const tests = join(folder, 'test');
  const sources = readdirSync(tests, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => join(tests, name));
  for (const { file, title } of excluded) removeTest(join(tests, file), title);
  if (willRun) selectEditedTests(release, folder, PROGRAM_SPECS);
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
  for (const { file, before, now } of replacements)
    edit(join(tests, file), (text) => {
      if (!text.includes(before)) throw new Error(`${file} of ${version} does not contain: ${before}`);
      return text.replaceAll(before, () => now);
    });
  for (const source of sources) edit(source, (text) => reword(renameTerms(typeInlineDecorator(text))));
}

/** Nest's `applyDecorators` no longer lets the compiler infer the parameters of an inline decorator. @param {string} source */
function typeInlineDecorator(source) {
  return source.replace(
    "'two'), (_target, _key, descriptor) =>",
    "'two'), (_target: object, _key: unknown, descriptor: PropertyDescriptor) =>",
  );
}

/**
 * Replaces imports of source files with imports of entry points.
 * @param {string} file
 * @param {Release} release
 */
function rewireImports(file, { version, entries }) {
  /** @param {string} source a path in `lib`, without its extension */
  const specifierOf = (source) => {
    // the CLI has no entry point: its API is its arguments
    if (source === 'cli/run') return relative(dirname(file), join(root, 'lib/cli/run.js'));
    if (INTERNAL.test(source))
      return relative(dirname(file), join(FOLDER, version, `package/dist/${source}.js`));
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

/**
 * The text of each TypeScript file in a folder, by its path from `base`.
 * @param {string} base
 * @param {string} folder
 * @returns {[string, string][]}
 */
function sourcesIn(base, folder) {
  return readdirSync(join(base, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : sourcesIn(base, path);
    return path.endsWith('.ts') ? [[path, readFileSync(join(base, path), 'utf8')]] : [];
  });
}

/**
 * Imports each name from the file of `lib` that declares it now, or else from the release's own library.
 * @param {string} text a released test
 * @param {ReadonlyMap<string, string>} library
 */
function followMoves(text, library) {
  return text.replace(
    /^import \{([^}]+)\} from '([./]+)lib\/([^']+)(?<!index)\.js';/gm,
    (_, names, up, source) =>
      String(names).replace(/(type )?(\w+)(?: as \w+)?,?/g, (binding, type, name) => {
        if (type) return '';
        const exported = new RegExp(`^export ([a-z* ]+ |\\{[^}]*\\b)${name}\\b`, 'm');
        // Several files may export the name, and a moved file usually keeps its own.
        const namesakes = [...library.keys()].filter((path) => basename(path, '.ts') === basename(source));
        const file = [`lib/${source}.ts`, ...namesakes, ...library.keys()].find((path) =>
          exported.test(library.get(path) ?? ''),
        );
        return `import { ${binding} } from '${up}${file?.slice(0, -3) ?? `../package/dist/${source}`}.js';`;
      }),
  );
}

/**
 * The tests that took the place of a release's. Each release is compared with the next one, so that a test which
 * several releases share runs only once.
 * @param {Release} release
 */
function successorTests(release) {
  const successor = successorOf(release);
  const base = successor ? join(FOLDER, release.version, 'successor') : root;
  if (successor) checkOut(successor.commit, base, 'test', 'lib');
  const units = sourcesIn(base, 'lib').filter(([path]) => path.endsWith('.spec.ts'));
  return new Map([...sourcesIn(base, 'test'), ...units]);
}

/**
 * Marks the edited tests in their files, and writes the selection to `specs.json`.
 * @param {Release} release
 * @param {string} folder has the release's `test` folder
 * @param {readonly string[]} globs the specs that can run
 */
function selectEditedTests(release, folder, globs) {
  const released = new Map(sourcesIn(folder, 'test').filter(([file]) => !isInfrastructure(file)));
  const edits = editedRanges(released, successorTests(release));
  const record = join(folder, 'scripts/test/durations.json');
  const durations = existsSync(record) ? JSON.parse(readFileSync(record, 'utf8')) : {};
  const isSampled = Boolean(process.env['INTERLOCK_SAMPLE']);
  const listed = (release.changes ?? []).filter(({ titles }) => !titles).map(({ file }) => file);
  const tooSlow = isSampled ? (release.exhaustive ?? []) : [];
  const canRun = picomatch([...globs], { ignore: [...REPOSITORY_SPECS, ...listed, ...tooSlow] });
  const candidates = [...released.keys()]
    .filter((file) => file.endsWith('.spec.ts') && canRun(relative('test', file)))
    .filter((file) => !isSampled || tierOf('nest-12', file) !== 'exhaustive')
    .map((file) => ({ file, modules: modulesOf(file, folder), seconds: durations[file] ?? 0 }));
  const selection = selectSpecs(candidates, edits, isSampled);
  writeFileSync(join(FOLDER, release.version, 'specs.json'), JSON.stringify({ folder, selection }));
  for (const [file, tests] of Object.entries(selection))
    console.log(`${release.version}: runs ${tests} tests of ${file}`);
  for (const [file, ranges] of edits) edit(join(folder, file), (text) => markTests(text, ranges));
  return Object.keys(selection);
}

/** @param {Release} release */
async function prepareCheckout(release) {
  const folder = join(FOLDER, release.version, 'checkout');
  checkOut(release.commit, folder);
  for (const path of CURRENT_PATHS) {
    rmSync(join(folder, path), { recursive: true, force: true });
    symlinkSync(join(root, path), join(folder, path));
  }
  for (const [file, text] of sourcesIn(folder, 'test')) writeFileSync(join(folder, file), reword(text));
  const specs = selectEditedTests(release, folder, ['**']);
  /** @type {typeof import('./plan.mjs')} */
  const plan = await import(pathToFileURL(join(folder, 'scripts/test/plan.mjs')).href);
  await ensure(specs.flatMap((file) => plan.prerequisitesOf(file)));

  const library = new Map(sourcesIn(root, 'lib'));
  for (const [file, text] of sourcesIn(folder, 'test')) {
    // child processes start in the working tree, where their programs may have moved
    const rewired = followMoves(text, library).replaceAll("ts.mjs', 'test/", `ts.mjs', '${folder}/test/`);
    writeFileSync(join(folder, file), rewired);
  }
}

/** In each copy of the applications, `nestjs-interlock` resolves to the package that contains the copy. */
async function copyApplications() {
  const sources = join(root, 'test/compat/apps');
  for (const name of readdirSync(sources)) {
    const source = join(sources, name);
    const code = compile(pathToFileURL(source).href, readFileSync(source, 'utf8'));
    for (const version of ['current', ...RELEASES.map((release) => release.version)]) {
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
    const runsInCheckout = releasesFrom('0.5').includes(release.version);
    prepareTests(release, !runsInCheckout);
    if (runsInCheckout) await prepareCheckout(release);
  }
  await copyApplications();
});
