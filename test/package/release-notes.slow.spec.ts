import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { root, run } from '../../scripts/run.mjs';

const CHANGELOG = `# Changelog

## Unreleased

- Later.

## 1.2.30 (2027-03-01)

- Another.

## 1.2.3 (2027-02-01)

### Fixed

- [A page](docs/a.md#b), [a section](#c) and [a site](https://example.org/d).

## 1.2.2 (2027-01-01)

- Earlier.
`;

let cwd: string;
beforeAll(async () => {
  cwd = await mkdtemp(join(tmpdir(), 'interlock-release-'));
  for (const file of ['scripts/release-notes.mjs', 'scripts/run.mjs'])
    await cp(join(root, file), join(cwd, file));
  await writeFile(join(cwd, 'CHANGELOG.md'), CHANGELOG);
  await cp(join(root, 'lib/common/version.ts'), join(cwd, 'lib/common/version.ts'));
});
afterAll(() => rm(cwd, { recursive: true }));

async function notesOf(tag: string, inManifest: string, inSource: string): Promise<string> {
  await writeFile(join(cwd, 'package.json'), JSON.stringify({ version: inManifest }));
  await writeFile(join(cwd, 'lib/common/version.ts'), `export const VERSION = '${inSource}';`);
  return run('node', ['scripts/release-notes.mjs', tag, 'https://example.com/repository'], { cwd });
}

it("prints the tag's section of the changelog, with links to the files of that tag", async () => {
  const files = 'https://example.com/repository/blob/v1.2.3';
  expect(await notesOf('v1.2.3', '1.2.3', '1.2.3')).toBe(
    `### Fixed\n\n- [A page](${files}/docs/a.md#b), [a section](${files}/CHANGELOG.md#c) and [a site](https://example.org/d).\n`,
  );
});

it.each([
  ['v1.2.3', '1.2.2', '1.2.3', 'package.json has the version 1.2.2'],
  ['v1.2.3', '1.2.3', '1.2.2', 'lib/common/version.ts has the version 1.2.2'],
  ['v1.3.0', '1.3.0', '1.3.0', 'CHANGELOG.md has no section "## 1.3.0 (DATE)"'],
])('refuses the tag %s for the versions %s and %s', async (tag, inManifest, inSource, message) => {
  await expect(notesOf(tag, inManifest, inSource)).rejects.toThrow(message);
});
