import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from '@jest/globals';
import { guides, pages, root, textOf } from './pages.js';
import { generatePrismaClient } from './prisma-client.js';

// from there, imports resolve to the companions' packages as well
const parent = join(root, 'test/companions/.tmp');
mkdirSync(parent, { recursive: true });
const folder = mkdtempSync(join(parent, 'snippets-'));

afterAll(() => rmSync(folder, { recursive: true, force: true }));

interface Snippet {
  readonly file: string;
  readonly code: string;
}

const importsOf = (text: string): string => text.match(/^import .*;$/gm)?.join('\n') ?? '';

/**
 * The TypeScript blocks of a page. A block is named after its page and line, unless it starts with a comment such as
 * `// src/main.ts`, which lets the other blocks of that page, or of all guides, import it. The README opens with an excerpt,
 * which borrows the imports of its complete application.
 */
function snippetsOf(page: string): Snippet[] {
  const text = textOf(page);
  const id = page.replaceAll(/[^a-zA-Z0-9]+/g, '-');
  const project = guides().includes(page) ? 'guides' : id;
  return [...text.matchAll(/^```ts\n(.*?)^```$/gms)].map((match, index) => {
    const line = text.slice(0, match.index).split('\n').length;
    const name = /^\/\/ src\/([\w.-]+\.ts)\n/.exec(match[1] ?? '')?.[1] ?? `${id}-line-${line}.ts`;
    const imports = page === 'README.md' && index === 0 ? importsOf(text) : '';
    return { file: join(project, 'src', name), code: `${match[1] ?? ''}\n${imports}\nexport {};\n` };
  });
}

test('every TypeScript snippet of README and docs compiles as it stands', async () => {
  const snippets = pages().flatMap(snippetsOf);
  expect(snippets.length).toBeGreaterThan(4);
  for (const { file, code } of snippets) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), code);
  }
  await generatePrismaClient(join(folder, 'guides'));
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: {
      // the rules that `nest new` does not enable either
      noUnusedLocals: false,
      noUnusedParameters: false,
      noPropertyAccessFromIndexSignature: false,
    },
    include: ['*/src/*.ts'],
    exclude: [],
  };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(config));
  const tsc = join(root, 'node_modules/.bin/tsc');
  const complaints = await promisify(execFile)(tsc, ['-p', folder], { cwd: root }).then(
    () => '',
    (error: Error & { stdout?: string }) => error.stdout ?? error.message,
  );
  expect(complaints).toBe('');
});
