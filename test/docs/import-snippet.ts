import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { blocksOf, guides, root, sectionOf } from './pages.js';

/** Imports a snippet of a guide's section, by default the first, as it is printed or after an `edit`. */
export async function importSnippet<Exports>(
  guide: string,
  heading: string,
  edit = (code: string) => code,
  index = 0,
): Promise<Exports> {
  const page = guides().find((one) => one.endsWith(`/${guide}.md`));
  if (page === undefined) throw new Error(`No guide is named ${guide}.`);
  const code = blocksOf(sectionOf(page, heading), 'ts')[index];
  if (code === undefined) throw new Error(`${guide} has no snippet under "${heading}".`);
  return importCode<Exports>(guide, edit(code));
}

export async function importCode<Exports>(name: string, code: string): Promise<Exports> {
  // from there, imports resolve to the companions' packages as well
  const parent = join(root, 'test/companions/.tmp');
  mkdirSync(parent, { recursive: true });
  const folder = mkdtempSync(join(parent, 'recipe-'));
  try {
    const file = join(folder, `${name}.ts`);
    writeFileSync(file, code);
    return (await import(file)) as Exports;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
