/** The documentation that an editor shows for each export and its members; see docs/contributing/site.md. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import ts from 'typescript';
import { entries } from '../../scripts/build/entries.mjs';
import { root } from './pages.js';

const KNOWN_TAGS = new Set(['deprecated', 'example', 'internal', 'param', 'returns', 'throws', 'typeParam']);
const QUOTED_EXAMPLE = /\n\n>```ts\n(>.*\n)+>```$/m;
const LIB = join(root, 'lib');
const FILES = Object.values(entries).map((source) => join(LIB, `${source}.ts`));

interface Hover {
  readonly name: string;
  readonly text: string;
  readonly tags: readonly { readonly name: string; readonly text: string }[];
}

const service = ts.createLanguageService({
  getScriptFileNames: () => FILES,
  getScriptVersion: () => '1',
  getScriptSnapshot: (file) => ts.ScriptSnapshot.fromString(ts.sys.readFile(file) ?? ''),
  getCompilationSettings: () => ({ module: ts.ModuleKind.Preserve, types: [] }),
  getCurrentDirectory: () => root,
  getDefaultLibFileName: ts.getDefaultLibFilePath,
  // the declarations of other packages would take most of the time
  fileExists: (file) => file.startsWith(LIB) && ts.sys.fileExists(file),
  readFile: (file) => ts.sys.readFile(file),
});
const program = service.getProgram()!;
const checker = program.getTypeChecker();

/** One for each declaration, because every overload has its own comment. */
function hoversOf(symbol: ts.Symbol, name: string): Hover[] {
  return (symbol.declarations ?? []).flatMap((declaration) => {
    const { fileName } = declaration.getSourceFile();
    if (!fileName.startsWith(LIB)) return [];
    const position = (ts.getNameOfDeclaration(declaration) ?? declaration).getStart();
    const { documentation, tags = [] } = service.getQuickInfoAtPosition(fileName, position) ?? {};
    return {
      name,
      text: ts.displayPartsToString(documentation),
      tags: tags.map((tag) => ({ name: tag.name, text: ts.displayPartsToString(tag.text) })),
    };
  });
}

const hovers = FILES.flatMap((file) =>
  checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!),
).flatMap((exported) => {
  const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
  const types = [checker.getDeclaredTypeOfSymbol(symbol), checker.getTypeOfSymbol(symbol)];
  const members = types.flatMap((type) => type.getProperties());
  return [
    ...hoversOf(symbol, exported.name),
    ...members.flatMap((member) => hoversOf(member, `${exported.name}.${member.name}`)),
  ];
});

const namesWhere = (isFaulty: (hover: Hover) => boolean): string[] =>
  hovers.filter(isFaulty).map(({ name }) => name);

test('no hover has an unknown tag, as a decorator in an example would become', () => {
  const unknown = hovers.flatMap(({ name, tags }) =>
    tags.filter((tag) => !KNOWN_TAGS.has(tag.name)).map((tag) => `${name}: @${tag.name}`),
  );
  expect(hovers.map(({ name }) => name)).toEqual(
    expect.arrayContaining(['Consumes', 'LockService.using', 'LockModule.forRoot', 'LockedOptions.wait']),
  );
  expect(unknown).toEqual([]);
});

test('no example is empty or cut short', () => {
  expect(namesWhere(({ tags }) => tags.some(({ name, text }) => name === 'example' && !text))).toEqual([]);
  expect(namesWhere(({ text }) => text.includes('>```') && !QUOTED_EXAMPLE.test(text))).toEqual([]);
});

test('no hover has an invisible character, which would be copied with an example', () => {
  expect(namesWhere((hover) => /\p{Cf}|(?! )\p{Z}/u.test(JSON.stringify(hover)))).toEqual([]);
});

test('the hover of @Locked shows its example as a block of code', () => {
  expect(hovers.find(({ name }) => name === 'Locked')?.text).toMatch(/>```ts\n>@Locked\(.*\n>async .*\n>```/);
});
