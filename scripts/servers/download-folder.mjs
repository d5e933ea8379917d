import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../run.mjs';

/**
 * The real path of a folder in `.tmp`. A temporary tree may link to the folder of the checkout, and the downloaded
 * programs, which record their own path, outlive that tree.
 * @param {string} name
 */
export function downloadFolder(name) {
  const folder = join(root, '.tmp', name);
  return existsSync(folder) ? realpathSync(folder) : folder;
}
