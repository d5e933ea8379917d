import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { LockConfigurationError } from '../seam/errors.js';

/** The files of the page, which the package has ready. */
const TYPES = {
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'app.css': 'text/css; charset=utf-8',
} as const;
type FileName = keyof typeof TYPES;

/** From where this may run: `dist`, `dist/shared`, and the sources. */
const PLACES = ['./console/', '../console/', '../../dist/console/'];

export interface PageFile {
  readonly type: string;
  readonly text: Buffer;
  readonly etag: string;
}

/** These three, and nothing else, whatever a request asks for. */
export class PageFiles {
  private readonly read = new Map<FileName, Promise<PageFile>>();

  constructor(private readonly folder: string | undefined = folderOfPage()) {}

  /** @param part '' for the page itself; undefined when there is no such file */
  of(part: string): Promise<PageFile> | undefined {
    const name = part === '' ? 'index.html' : part;
    if (!Object.hasOwn(TYPES, name) || part === 'index.html') return undefined;
    const file = name as FileName;
    const known = this.read.get(file) ?? this.load(file);
    this.read.set(file, known);
    known.catch(() => this.read.delete(file));
    return known;
  }

  private async load(name: FileName): Promise<PageFile> {
    if (this.folder === undefined)
      throw new LockConfigurationError(
        'The console page files are missing: build the package with `npm run build`.',
      );
    const text = await readFile(`${this.folder}${name}`);
    const digest = createHash('sha256').update(text).digest('base64url');
    return { type: TYPES[name], text, etag: `"${digest.slice(0, 27)}"` };
  }
}

function folderOfPage(): string | undefined {
  const folders = PLACES.map((place) => fileURLToPath(new URL(place, import.meta.url)));
  return folders.find((folder) => existsSync(`${folder}index.html`));
}
