/**
 * `node scripts/release-notes.mjs TAG REPOSITORY_URL`: checks that the checkout has the version of the tag, and prints
 * that version's section of the changelog. Imports no package, so that it can run before the install.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, script } from './run.mjs';

/** @param {string} file */
const read = (file) => readFileSync(join(root, file), 'utf8');

/** @param {string} tag */
function checkVersion(tag) {
  const versions = {
    'package.json': JSON.parse(read('package.json')).version,
    'lib/common/version.ts': /VERSION = '(.*)'/.exec(read('lib/common/version.ts'))?.[1],
  };
  for (const [file, version] of Object.entries(versions))
    if (tag !== `v${version}`)
      throw new Error(`The tag is ${tag}, but ${file} has the version ${version}. Correct one of them.`);
}

/** @param {string} version */
function sectionOf(version) {
  const section = read('CHANGELOG.md')
    .split('\n## ')
    .find((text) => text.startsWith(`${version} (`));
  if (!section) throw new Error(`CHANGELOG.md has no section "## ${version} (DATE)". Add it, and tag again.`);
  return section.replace(/.*/, '').trim();
}

await script(async () => {
  const [tag, repository] = process.argv.slice(2);
  if (!tag || !repository) throw new Error('Usage: node scripts/release-notes.mjs TAG REPOSITORY_URL');
  checkVersion(tag);
  // The notes are shown outside the repository's files, so their links must be absolute.
  const changelog = `${repository}/blob/${tag}/CHANGELOG.md`;
  console.log(sectionOf(tag.slice(1)).replace(/(?<=\]\()[^)\s]+/g, (link) => new URL(link, changelog).href));
});
