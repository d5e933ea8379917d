import { createHash } from 'node:crypto';
import { readAsset } from './page-assets.js';

/** The files of the page, which the package has ready. */
const TYPES = {
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'app.css': 'text/css; charset=utf-8',
} as const;
type FileName = keyof typeof TYPES;

export interface PageFile {
  readonly type: string;
  readonly text: Buffer;
  readonly etag: string;
}

/** These three, and nothing else, whatever a request asks for. */
export class PageFiles {
  private readonly read = new Map<FileName, Promise<PageFile>>();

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
    const text = await readAsset(name);
    const digest = createHash('sha256').update(text).digest('base64url');
    return { type: TYPES[name], text, etag: `"${digest.slice(0, 27)}"` };
  }
}
