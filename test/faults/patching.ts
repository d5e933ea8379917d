import { register } from 'node:module';

/** A text replacement in one file of the library. */
export interface Patch {
  /** Relative to lib/. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** Applies to modules that are loaded afterwards. */
export function plantPatches(patches: readonly Patch[]): void {
  register(new URL('patching-hooks.mjs', import.meta.url), { data: patches });
}
