/** Copies the repository's Markdown files to the site, with a page for every other file or folder that they link to. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join, posix } from 'node:path';
import mermaid from 'mermaid';
import { root } from '../scripts/run.mjs';
import { PAGES } from './folders.mjs';

const FENCED = /^( *)(`{3,}|~{3,})(\w*).*?\n([^]*?)^\1\2 *$/gm;
/** Code is matched too, so that it is skipped. */
const LINK = new RegExp(
  `${FENCED.source}|(\`+)(?!\`).+?(?<!\`)\\5(?!\`)|\\]\\((?![a-z+.-]+:|#)(?<path>[^()\\s#]+)`,
  'gm',
);
const IMAGE = /\.(png|jpe?g|gif|svg)$/;
const LANGUAGES = /\.(ts|mjs|js|json|yml|sh)$/;
/** Longer files are data, and slow to highlight. */
const MAX_HIGHLIGHTED_LENGTH = 20_000;

/**
 * The Markdown files below a folder of the repository.
 * @param {string} folder
 */
export function pagesIn(folder) {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => posix.join(folder, name.replaceAll('\\', '/')));
}

/**
 * The path on the site of a file or folder of the repository.
 * @param {string} path
 */
export function sitePathOf(path) {
  if (path.endsWith('.md')) return path.replace(/README\.md$/, 'index.md');
  // VitePress skips hidden files.
  const visible = path.replaceAll(/(?<=^|\/)\.(?=\w)/g, '_');
  return isFolder(path) ? posix.join(visible, 'index.md') : `${visible}.md`;
}

/** @returns {Promise<string[]>} the problems found */
export async function writePages() {
  /** @type {string[]} */
  const problems = [];
  const paths = new Set(['README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', ...pagesIn('docs')]);
  // Iterating a Set also visits the entries added meanwhile.
  for (const path of paths) {
    if (IMAGE.test(path)) {
      await writePage(`public/${path}`, readFileSync(join(root, path)));
      continue;
    }
    const linked = markdownOf(path).replace(LINK, (match, ...rest) => {
      const target = rest.at(-1).path;
      if (target === undefined) return match;
      const to = resolveLink(isFolder(path) ? path : posix.dirname(path), target);
      if (to === undefined) {
        problems.push(`${path}: dead link to ${target}`);
        return '](#';
      }
      paths.add(to);
      if (IMAGE.test(to)) return `](/${to}`;
      return `](./${posix.relative(posix.dirname(sitePathOf(path)), sitePathOf(to))}`;
    });
    await writePage(sitePathOf(path), await withDiagrams(linked, (why) => problems.push(`${path}: ${why}`)));
  }
  return problems;
}

/** @param {string} folder @param {string} target */
function resolveLink(folder, target) {
  const path = posix.join(folder, decodeURIComponent(target)).replace(/\/$/, '');
  if (path.startsWith('..') || !existsSync(join(root, path))) return undefined;
  const readme = posix.join(path, 'README.md');
  return isFolder(path) && existsSync(join(root, readme)) ? readme : path;
}

/** @param {string} path */
function markdownOf(path) {
  const heading = `---\nsearch: false\n---\n\n# ${path}\n\n`;
  if (isFolder(path)) {
    const names = readdirSync(join(root, path)).sort();
    return (
      heading + names.map((name) => `- ${name.endsWith('.md') ? `[${name}](${name})` : name}\n`).join('')
    );
  }
  const text = readFileSync(join(root, path), 'utf8');
  if (path.endsWith('.md')) return text;
  const language = (text.length <= MAX_HIGHLIGHTED_LENGTH && LANGUAGES.exec(path)?.[1]) || 'txt';
  return `${heading}~~~~~${language}\n${text.trimEnd()}\n~~~~~\n`;
}

let diagramCount = 0;

/**
 * Renders Mermaid blocks at build time, so that a syntax error fails the build and readers load no renderer.
 * @param {string} text
 * @param {(problem: string) => void} report
 */
async function withDiagrams(text, report) {
  let result = text;
  for (const [block, indent, , language, source = ''] of text.matchAll(FENCED)) {
    if (language !== 'mermaid') continue;
    const id = `diagram-${++diagramCount}`;
    try {
      await writePage(`public/${id}.svg`, (await mermaid.render(id, source)).svg);
      const image = `<a class="diagram" href="/${id}.svg" target="_blank"><img src="/${id}.svg" alt="Diagram"></a>`;
      result = result.replace(block, () => `${indent}<p>${image}</p>`);
    } catch (error) {
      report(`invalid diagram: ${String(error)}`);
    }
  }
  return result;
}

/** @param {string} path */
function isFolder(path) {
  return statSync(join(root, path)).isDirectory();
}

/**
 * Adds a file to the input of VitePress.
 * @param {string} path
 * @param {string | Uint8Array} content
 */
export async function writePage(path, content) {
  await mkdir(dirname(join(PAGES, path)), { recursive: true });
  await writeFile(join(PAGES, path), content);
}
