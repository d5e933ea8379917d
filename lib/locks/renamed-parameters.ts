/**
 * Recognizes parameters that a bundler has numbered because the bundle has a top-level name like theirs. Even without
 * minification, esbuild turns `from` into `from2`, and Rollup into `from$1`.
 */
import type { Parameters } from './parameter-names.js';

const NUMBER = /^\$?\d+$/;
/** esbuild starts counting at 2. */
const BUNDLER_SUFFIX = /^(?:\$\d+|[2-9]|[1-9]\d+)$/;

/**
 * Restores each wanted name that no signature has, if exactly one parameter can have had it.
 *
 * @param wanted the names that the method's key refers to
 */
export function withSourceNames(
  signatures: readonly Parameters[],
  wanted: readonly string[],
): readonly Parameters[] {
  const present = new Set(signatures.flatMap(({ names, properties }) => [...names, ...properties.flat()]));
  const missing = wanted.filter((name) => !present.has(name));
  return signatures.map((signature) => {
    const names = [...signature.names];
    for (const name of missing) {
      const [only, ...others] = signature.names.filter(
        (parameter) => parameter?.startsWith(name) && NUMBER.test(parameter.slice(name.length)),
      );
      if (only === undefined || others.length > 0 || wanted.includes(only)) continue;
      if (isRenamed(only, name)) names[signature.names.indexOf(only)] = name;
    }
    return { ...signature, names };
  });
}

/** Whether a bundler can have given a parameter its name in place of `sourceName`. */
export function isRenamed(name: string | undefined, sourceName: string): boolean {
  return name?.startsWith(sourceName) === true && BUNDLER_SUFFIX.test(name.slice(sourceName.length));
}

/** Like {@link withSourceNames}, for warnings: a mistyped template may name a parameter outside its placeholders. */
export function sourceNamesOf(signature: Parameters | null, template: string): Parameters['names'] {
  const words = (template.match(/\w+/g) ?? []).filter((word) => word !== 'this' && word !== 'class');
  return withSourceNames(signature ? [signature] : [], words)[0]?.names ?? [];
}
