import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from '@jest/globals';
import GithubSlugger from 'github-slugger';
import picomatch from 'picomatch';
import { run } from '../../scripts/run.mjs';
import { FENCED, linksLeaving, linksOf, type Link } from './links.js';
import { isForContributors, pages, root, textOf } from './pages.js';

/** The anchors that GitHub generates for a page's headings. */
function anchorsOf(page: string): Set<string> {
  const slugger = new GithubSlugger();
  const headings = textOf(page)
    .replace(FENCED, '')
    .matchAll(/^#{1,6} +(.+?) *#*$/gm);
  return new Set(
    [...headings].map(([, heading = '']) => {
      const words = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').replace(/`|\*\*|(?<!\w)_|_(?!\w)/g, '');
      return slugger.slug(words);
    }),
  );
}

function problemOf({ to, heading }: Link): string | undefined {
  if (to.startsWith('..') || !existsSync(join(root, to))) return 'there is no such file';
  if (heading === undefined) return undefined;
  const isThere = statSync(join(root, to)).isFile() && anchorsOf(to).has(heading);
  return isThere ? undefined : 'there is no such heading';
}

it('every link points to an existing file and heading', () => {
  const links = pages().flatMap((page) => linksOf(page));
  expect(links.length).toBeGreaterThan(50);
  const broken = links.flatMap((link) => {
    const why = problemOf(link);
    return why === undefined ? [] : [`${link.from}: ${link.to}#${link.heading ?? ''}, ${why}`];
  });
  expect(broken).toEqual([]);
});

/** The files of the repository that the `files` of package.json select. The smoke test checks the real package. */
async function packedFiles(): Promise<string[]> {
  const { files } = JSON.parse(textOf('package.json')) as { files: string[] };
  const withContents = (path: string): string[] => [path, `${path}/**`];
  const included = files.filter((one) => !one.startsWith('!'));
  const excluded = files.filter((one) => one.startsWith('!')).map((one) => one.slice(1));
  const isListed = picomatch(['README.md', 'LICENSE', 'package.json', ...included.flatMap(withContents)], {
    dot: true,
    ignore: excluded.flatMap(withContents),
  });
  const all = await run('git', ['ls-files', '--cached', '--others', '--exclude-standard']);
  return all.split('\n').filter((file) => isListed(file) && existsSync(join(root, file)));
}

it('no link leaves the published package', async () => {
  const packed = await packedFiles();
  expect(packed).toContain('docs/guides/getting-started.md');
  expect(linksLeaving(packed)).toEqual([]);
});

it('the published package has no page for contributors', async () => {
  expect((await packedFiles()).filter(isForContributors)).toEqual([]);
});

it.each([
  { start: 'README.md', audience: 'users' },
  { start: 'CONTRIBUTING.md', audience: 'contributors' },
])('every page of docs for $audience can be reached from $start', ({ start }) => {
  const reached = new Set([start]);
  // Iterating a Set also visits the entries added meanwhile.
  for (const page of reached) {
    for (const { to } of linksOf(page)) if (to.endsWith('.md') && existsSync(join(root, to))) reached.add(to);
  }
  const docs = pages().filter(
    (page) => /^docs[/\\]/.test(page) && isForContributors(page) === isForContributors(start),
  );
  expect(docs.filter((page) => !reached.has(page))).toEqual([]);
});

it('the front page of the manual lists every page for users once', () => {
  const front = 'docs/README.md';
  const manual = pages().filter(
    (page) => page.startsWith('docs/') && !isForContributors(page) && page !== front,
  );
  expect(
    linksOf(front)
      .map(({ to }) => to)
      .sort(),
  ).toEqual(manual.sort());
});

it('every source file named in the contributor docs exists', () => {
  const named = pages()
    .filter((page) => /^docs[/\\]contributing[/\\]/.test(page))
    .flatMap((page) => [...textOf(page).matchAll(/`((?:[\w-]+\/)+[\w.-]+\.(?:ts|lua|mjs|cjs))`/g)])
    .map(([, file = '']) => file);
  expect(named.length).toBeGreaterThan(10);
  expect(
    named.filter((file) => !existsSync(join(root, file)) && !existsSync(join(root, 'lib', file))),
  ).toEqual([]);
});
