/** Detects class names that a bundler or minifier has generated. */

interface Class {
  readonly name: string;
}

/** Bundlers rename a duplicate `Jobs` to `Jobs2`, `Jobs$1`, `_Jobs` or `jobs_Jobs`. */
const NUMBERED = /[a-z]\d+$|\$\d+$|^_[A-Z]|^[a-z]\w*_[A-Z]/;
const MAX_MINIFIED_LENGTH = 3;
const MINIFIED = /^class[^{\n]*\{[^\s}]/;
/** Bundlers emit anonymous classes, which take the name of their variable. */
const NAMELESS = /^class\s*(?:extends\b[^{]*)?\{/;

/** Whether the name is mangled, or may be in the next build because another class of the same name was. */
export function hasUnstableName(type: Class, others: readonly Class[]): boolean {
  const isRenamedDuplicate = ({ name }: Class): boolean =>
    name !== type.name && name.replace(/\$?\d+$/, '') === type.name;
  return isMangled(type) || (mayBeMangled(type) && others.some(isRenamedDuplicate));
}

/** Like {@link hasUnstableName}, but accepts the digits of a name such as `Office365` if no bundler has emitted the class. */
export function hasBundledName(type: Class, others: readonly Class[]): boolean {
  const source = sourceOf(type);
  const isHandwritten =
    /^[A-Z][A-Za-z]*\d+$/.test(type.name) && !NAMELESS.test(source) && !MINIFIED.test(source);
  return !isHandwritten && hasUnstableName(type, others);
}

function isMangled(type: Class): boolean {
  const { name } = type;
  return NUMBERED.test(name) || (name.length <= MAX_MINIFIED_LENGTH && MINIFIED.test(sourceOf(type)));
}

/** Whether the name is mangled or may be in a later build. */
export function mayBeMangled(type: Class): boolean {
  return isMangled(type) || NAMELESS.test(sourceOf(type));
}

function sourceOf(type: Class): string {
  return Function.prototype.toString.call(type);
}
