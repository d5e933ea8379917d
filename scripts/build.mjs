/**
 * `npm run build`: the published folder `dist`. Each entry point is one file for each format, with its declarations
 * beside it; what they share is in `dist/shared`, so that there is one copy of it. tsc compiles, because Nest injects
 * by the metadata that it emits, and leaves out what is `@internal`.
 */
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import jsTokens from 'js-tokens';
import { rolldown } from 'rolldown';
import { dts } from 'rolldown-plugin-dts';
import { entries } from './entries.mjs';
import { buildPage } from './page.mjs';
import { root, run, script } from './run.mjs';

/** Without Nest and rxjs, which take longer to load than all the rest: backends can do without. */
const backends = {
  name: 'backends',
  test: /[\\/](seam[\\/]|backends[\\/](?!memory|sql|postgres|mysql))/,
  minShareCount: 2,
  priority: 2,
};

/** What only those load who have a database. */
const sql = {
  name: 'sql',
  test: /[\\/]backends[\\/](sql|postgres|mysql)[\\/]/,
  minShareCount: 2,
  priority: 1,
};

/** But for what is loaded only when an application has jobs to record, or queues, signals, latches or a console. */
const locks = {
  name: 'locks',
  test: /^(?!.*[\\/](jobs[\\/]records|queues|signals|latches|console)[\\/])/,
  minShareCount: 2,
};

/** @type {import('rolldown').OutputOptions} */
const code = {
  // Stack traces name functions and classes, and the line that Node prints of an uncaught error is a short one.
  minify: {
    compress: { target: 'es2023', keepNames: { function: true, class: true } },
    mangle: { keepNames: true, toplevel: false },
    codegen: { removeWhitespace: false },
  },
  comments: false,
  // Jest runs no import() in CommonJS.
  dynamicImportInCjs: false,
  esModule: true,
  externalLiveBindings: false,
  minifyInternalExports: false,
  codeSplitting: { groups: [backends, sql, locks] },
};

/** @type {import('rolldown').OutputOptions} */
const types = { codeSplitting: { groups: [{ name: 'types.d', minShareCount: 2 }] } };

/**
 * @param {string} compiled the folder that tsc wrote
 * @param {Record<string, string>} files
 * @param {string} from their ending
 * @param {string} to that of the bundles
 * @param {import('rolldown').OutputOptions} output
 */
async function bundle(compiled, files, from, to, output) {
  const names = Object.entries(files).map(([name, file]) => [name, join(compiled, `${file}.${from}`)]);
  const build = await rolldown({
    input: Object.fromEntries(names),
    external: (id) => !/^([./]|tslib$)/.test(id),
    resolve: { alias: { tslib: join(root, 'node_modules/tslib/tslib.es6.mjs') } },
    platform: 'node',
    plugins: from === 'd.ts' ? [dts({ dtsInput: true, emitDtsOnly: true, tsconfig: false })] : [],
    experimental: { attachDebugInfo: 'none' },
  });
  await build.write({
    dir: join(root, 'dist'),
    entryFileNames: `[name].${to}`,
    chunkFileNames: `shared/[name].${to.replace('d.', '')}`,
    ...output,
  });
  await build.close();
}

/** Between these two, a space has a meaning. */
const NEEDED = /[\w$\\\P{ASCII}][\w$\\#\P{ASCII}]|\d\.|\+\+|--|\/[/*]/u;

/**
 * Spaces would be a fifteenth of the package. Lines stay as they are, because Node prints one of them with an uncaught
 * error. No minifier: it renames a class that has its name inside as well, and tokens and logs have those names.
 *
 * @param {string} code
 */
function withoutSpaces(code) {
  let shorter = '';
  let space = false;
  for (const { type, value } of jsTokens(code)) {
    if (type === 'WhiteSpace') {
      space = true;
      continue;
    }
    if (space && NEEDED.test(shorter.slice(-1) + value.slice(0, 1))) shorter += ' ';
    space = false;
    shorter += value;
  }
  return shorter;
}

/**
 * An `import` of one of Node's own modules reads all of its exports, and so loads what is meant to come on demand: Web Crypto,
 * streams for the web, the root certificates. That was a sixth of the time that an entry point takes.
 *
 * @param {string} code without spaces
 */
function withBuiltinsAsTheyAre(code) {
  return code.replace(
    /^import\{([^}]*)\}from("node:[^"]+");$/gm,
    (_, /** @type {string} */ names, /** @type {string} */ id) =>
      `const{${names.replaceAll(' as ', ':')}}=process.getBuiltinModule(${id});`,
  );
}

async function tighten() {
  const files = await readdir(join(root, 'dist'), { recursive: true });
  for (const file of files.filter((name) => /\.c?js$/.test(name))) {
    const path = join(root, 'dist', file);
    await writeFile(path, withBuiltinsAsTheyAre(withoutSpaces(await readFile(path, 'utf8'))));
  }
}

await script(async () => {
  const compiled = await mkdtemp(join(tmpdir(), 'nestjs-interlock-build-'));
  try {
    await run('tsc', ['-p', 'tsconfig.build.json', '--outDir', compiled]);
    await rm(join(root, 'dist'), { recursive: true, force: true });
    await bundle(compiled, { ...entries, cli: 'cli/main' }, 'js', 'js', { ...code, format: 'es' });
    await bundle(compiled, entries, 'js', 'cjs', { ...code, format: 'cjs' });
    await tighten();
    await buildPage(join(root, 'dist/console'));
    await bundle(compiled, entries, 'd.ts', 'd.ts', types);
    await bundle(compiled, entries, 'd.ts', 'd.cts', types);
  } finally {
    await rm(compiled, { recursive: true, force: true });
  }
});
