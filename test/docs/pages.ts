import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const root = join(dirname(fileURLToPath(import.meta.url)), '../..');

/** The pages of the repository, relative to its root. */
export function pages(): string[] {
  const folders = ['docs', 'sample'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)),
  );
  return [
    'README.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    'SECURITY.md',
    ...folders.filter((file) => file.endsWith('.md') && !file.includes('node_modules')),
  ];
}

/** Whether a file is a page for contributors or a design record, which the package leaves out. */
export function isForContributors(file: string): boolean {
  return /^(CONTRIBUTING\.md$|docs[/\\](adr|contributing)[/\\])/.test(file);
}

const OVERVIEWS = new Set(['concepts.md', 'getting-started.md', 'guarantees.md', 'production.md']);
const REFERENCE_GUIDES = [
  'bullmq',
  'microservices',
  'queues',
  'recipes',
  'scripts',
  'sharding',
  'stored-jobs',
  'switching',
];

/** The pages that solve a task. Their snippets form one project. */
export function guides(): string[] {
  return [
    ...readdirSync(join(root, 'docs/guides'))
      .filter((file) => !OVERVIEWS.has(file))
      .map((file) => `docs/guides/${file}`),
    ...REFERENCE_GUIDES.map((name) => `docs/reference/${name}.md`),
  ];
}

export function textOf(page: string): string {
  return readFileSync(join(root, page), 'utf8');
}

/** The code blocks of one language in a text. */
export function blocksOf(text: string, language: string): string[] {
  const blocks = text.matchAll(new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\`$`, 'gms'));
  return [...blocks].map(([, code = '']) => code);
}

/** The text under a second-level heading. */
export function sectionOf(page: string, heading: string): string {
  const section = textOf(page)
    .split('\n## ')
    .find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`${page} has no section "${heading}".`);
  return section;
}

/** The cells of a section's table, header first, with links reduced to their text. */
export function tableOf(page: string, heading: string): string[][] {
  return sectionOf(page, heading)
    .replace(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .split('\n')
    .filter((line) => line.startsWith('|') && !line.startsWith('| --'))
    .map((line) =>
      line
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
}

/** Removes the table alignment that the formatter adds. */
export function withoutPadding(markdown: string): string {
  return markdown.replace(/([ -])\1+/g, '$1');
}
