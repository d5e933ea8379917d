/** Loads and caches the static files of the console page. */
import { createHash } from 'node:crypto';
import { readAsset } from '../page-assets.js';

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

/** Serves only the three known files, so a request path never reaches the file system. */
export class PageFiles {
  private readonly cache = new Map<FileName, Promise<PageFile>>();

  /** Returns undefined for an unknown file. The path of the page itself is ''. */
  of(subpath: string): Promise<PageFile> | undefined {
    const name = subpath === '' ? 'index.html' : subpath;
    if (!Object.hasOwn(TYPES, name) || subpath === 'index.html') return undefined;
    const file = name as FileName;
    const cached = this.cache.get(file) ?? this.load(file);
    this.cache.set(file, cached);
    cached.catch(() => this.cache.delete(file));
    return cached;
  }

  private async load(name: FileName): Promise<PageFile> {
    const text = await readAsset(name);
    const digest = createHash('sha256').update(text).digest('base64url');
    return { type: TYPES[name], text, etag: `"${digest.slice(0, 27)}"` };
  }
}
