/** Reads the CommonJS modules that the process has loaded. Node.js lists neither ES modules nor the parts of a bundle. */
import nodeModule from 'node:module';
import { fieldOf, isObject } from '../../common/reflection.js';

export interface LoadedModule {
  /** With forward slashes on every system. */
  readonly path: string;
  readonly module: { readonly exports: unknown };
}

/** Returns a function that lists the modules which have finished loading since its previous call. Loads nothing. */
export function watchLoadedModules(): () => LoadedModule[] {
  const listed = new Set<string>();
  return () => {
    // A bundler would try to follow a named import of this function.
    const { createRequire } = nodeModule;
    const { cache } = createRequire(process.execPath);
    const added: LoadedModule[] = [];
    for (const path of Object.keys(cache)) {
      const module = listed.has(path) ? undefined : cache[path];
      if (!module?.loaded) continue;
      listed.add(path);
      added.push({ path: path.replaceAll('\\', '/'), module });
    }
    return added;
  };
}

/** The prototype of the class that a module exports under the name or, without a name, as its whole value. */
export function exportedClass(exports: unknown, name?: string): object | undefined {
  try {
    // Compilers turn exports into getters.
    const type: unknown = name === undefined ? exports : Reflect.get(Object(exports) as object, name);
    const prototype = fieldOf(type, 'prototype');
    return isObject(prototype) ? prototype : undefined;
  } catch {
    // A getter that throws exports no class.
    return undefined;
  }
}

/** The prototypes of all exported classes whose names end with the suffix. */
export function exportedClasses(exports: unknown, suffix: string): object[] {
  const names = Object.keys(Object(exports) as object).filter((name) => name.endsWith(suffix));
  return names.flatMap((name) => exportedClass(exports, name) ?? []);
}
