import { registerHooks } from 'node:module';
import { loadPatched } from './patching-hooks.mjs';

/** A text replacement in one file of the library. */
export interface Patch {
  /** Relative to lib/. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** Applies to modules that are loaded afterwards. */
export function plantPatches(patches: readonly Patch[]): void {
  registerHooks({ load: loadPatched(patches) });
}
