/** Loads and caches the static files of the console page. */
import { createHash } from 'node:crypto';
import { readAsset } from '../page-assets.js';
import { Lazy } from '../../common/async/lazy.js';

const TYPES = {
  'index.html': 'text/html; charset=utf-8',
  'app.js': 'text/javascript; charset=utf-8',
  'app.css': 'text/css; charset=utf-8',
} as const;

export interface PageFile {
  readonly type: string;
  readonly text: Buffer;
  readonly etag: string;
}

/** Serves only the three known files, so a request path never reaches the file system. */
export class PageFiles {
  private readonly cache = new Map(
    Object.entries(TYPES).map(([name, type]) => [name, new Lazy(() => this.load(name, type))]),
  );

  /** Returns undefined for an unknown file. The path of the page itself is ''. */
  of(subpath: string): Promise<PageFile> | undefined {
    return subpath === 'index.html' ? undefined : this.cache.get(subpath || 'index.html')?.get();
  }

  private async load(name: string, type: string): Promise<PageFile> {
    const text = await readAsset(name);
    const digest = createHash('sha256').update(text).digest('base64url');
    return { type, text, etag: `"${digest.slice(0, 27)}"` };
  }
}
