import { readFile } from 'node:fs/promises';
import { LockConfigurationError } from '../common/errors/errors.js';

/**
 * Returns a built file of the page when the library runs from source. In the package, scripts/build/console-page.mjs replaces
 * this module with one that contains the files, so that bundled applications read nothing from disk.
 */
export async function readAsset(name: string): Promise<Buffer> {
  try {
    return await readFile(new URL(`../../dist/console/${name}`, import.meta.url));
  } catch {
    throw new LockConfigurationError(
      'The console page files are missing: build the package with `npm run build`.',
    );
  }
}
