import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { drizzle } from 'drizzle-orm/sqlite-proxy';
import { trackTransactionsOf } from 'nestjs-interlock';
import { PATCHES } from '../../../lib/nest/patching/patches.js';
import { sectionOf, tableOf } from '../../docs/pages.js';
import { CompiledLibrary } from '../../support/processes/compiled-library.js';

const PROGRAM = 'test/companions/applications/footprint-app';
const PAGE = 'docs/reference/footprint.md';

/** The names that the page has for some packages, in lower case. */
const TITLES: Readonly<Record<string, string>> = { 'drizzle-orm': 'drizzle', mongoose: 'mongodb' };

let library: CompiledLibrary;
beforeAll(async () => {
  library = await CompiledLibrary.make(PROGRAM);
});
afterAll(() => library[Symbol.asyncDispose]());

async function run(...trackTransactions: boolean[]): Promise<{ changed: string[]; kept: object }> {
  const args = [library.pathOf(PROGRAM), ...trackTransactions.map(String)];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  return JSON.parse(stdout) as { changed: string[]; kept: object };
}

/** Each library of the page, with the members that are changed. */
function listedChanges(): string[][] {
  const items = sectionOf(PAGE, 'Database libraries').matchAll(/^- \*\*(.+)\*\*\n +- Wrapped: (.+)/gm);
  return [...[...items].map((item) => item.slice(1)), ...tableOf(PAGE, 'Nest and other libraries')];
}

function isListed(name: string, member: string): boolean {
  return listedChanges().some(
    ([title = '', members = '']) =>
      title.replaceAll('`', '').toLowerCase().includes(name.toLowerCase()) &&
      members.includes(`\`${member}\``),
  );
}

test('the manual lists every member that a patch may change', () => {
  const missing = Object.values(PATCHES).flatMap(({ library: name, members }) =>
    members.filter((member) => !isListed(name, member)).map((member) => `${name} ${member}`),
  );
  expect(missing).toEqual([]);
});

test('one lock service that tracks transactions is enough, and the manual lists what its start changes', async () => {
  const { changed, kept } = await run(false, true);
  expect(kept).toEqual({ found: true, trackTransaction: true, trackTransactionsOf: true });
  expect(changed).toEqual(expect.arrayContaining(['typeorm save', 'pg query', 'mysql2 query']));
  const missing = changed
    .map((change) => change.split(' '))
    .filter(([name = '', member = '']) => !isListed(TITLES[name] ?? name, member));
  expect(missing).toEqual([]);
});

test('with trackTransactions: false, no library is changed, and explicit tracking still works', async () => {
  expect(await run(false, false)).toEqual({
    changed: [],
    kept: { found: false, trackTransaction: true, trackTransactionsOf: true },
  });
});

test('two copies of the package do not wrap Drizzle anew in each transaction', async () => {
  const db = trackTransactionsOf(drizzle(async () => ({ rows: [] })));
  await jest.isolateModulesAsync(async () => {
    const other = await import('../../../lib/integrations/transactions/client-discovery.js');
    other.trackTransactionsOf(db);
  });
  const savepointMethod = (): Promise<unknown> =>
    db.transaction(async (tx) => Reflect.get(tx, 'transaction'));
  expect(await savepointMethod()).toBe(await savepointMethod());
});
