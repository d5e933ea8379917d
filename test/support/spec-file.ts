import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** The path of the spec with this name, whichever tier it is in. */
export function specFile(folder: string, name: string): string {
  const path = ['', '.slow', '.exhaustive']
    .map((tier) => join(folder, `${name}${tier}.spec.ts`))
    .find(existsSync);
  if (!path) throw new Error(`${folder} has no spec named ${name}.`);
  return path;
}
