import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';
import { root, run } from '../../scripts/run.mjs';
import { LostNames } from './lost-names.js';
import { RELEASES } from './releases/index.mjs';

/** The declarations of each entry point of a package. */
function declarationsOf(folder: string): ReadonlyMap<string, string> {
  const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { readonly import: { readonly types: string } }>;
  };
  return new Map(
    Object.entries(exports).flatMap(([entry, target]) =>
      typeof target === 'string' ? [] : [[entry, join(folder, target.import.types)]],
    ),
  );
}

it('programs that were written for the released types are accepted', async () => {
  await run('tsc', ['-p', 'test/compat/tsconfig.programs.json']);
});

it.each(RELEASES)('no name, option or argument of $version is gone', ({ version }) => {
  const then = declarationsOf(join(root, '.tmp/compat', version, 'package'));
  expect(new LostNames(then, declarationsOf(root)).list()).toEqual([]);
});

it('every entry point compiles with skipLibCheck: false', () => {
  const files = [...declarationsOf(root).values()].flatMap((file) => [file, file.replace(/ts$/, 'cts')]);
  const program = ts.createProgram(files, {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2023,
    types: ['node'],
    strict: true,
    skipLibCheck: false,
  });
  const errors = program
    .getSourceFiles()
    .filter(({ fileName }) => fileName.startsWith(join(root, 'dist')))
    .flatMap((file) => program.getSemanticDiagnostics(file))
    .map(
      ({ file, messageText }) => `${file?.fileName}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`,
    );
  expect(errors).toEqual([]);
});

it.each(['mts', 'cts'])(
  'editors mark only the root copies of the contract as deprecated, in .%s',
  (ending) => {
    const file = join(root, `program.${ending}`);
    const source = `import { BackendError, isGrant, memory, type Place } from 'nestjs-interlock';
    import { type Claim, type PendingClaim } from 'nestjs-interlock/backend';`;
    const readFile = (name: string): string | undefined => (name === file ? source : ts.sys.readFile(name));
    const service = ts.createLanguageService({
      getCompilationSettings: () => ({ module: ts.ModuleKind.NodeNext }),
      getScriptFileNames: () => [file],
      getScriptVersion: () => '1',
      getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(readFile(name) ?? ''),
      getCurrentDirectory: () => root,
      getDefaultLibFileName: ts.getDefaultLibFilePath,
      fileExists: ts.sys.fileExists,
      readFile,
    });
    const deprecated = service
      .getSuggestionDiagnostics(file)
      .filter(({ reportsDeprecated }) => reportsDeprecated)
      .map(({ start, length }) => source.slice(start, start + length).replace('type ', ''));
    expect(deprecated).toEqual(['BackendError', 'isGrant', 'Place']);
  },
);
