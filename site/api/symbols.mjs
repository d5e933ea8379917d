/** Decides the name, feature and page of each declaration, which several entry points may export under several names. */
import { ReflectionKind } from 'typedoc';
import { entries } from '../../scripts/build/entries.mjs';
import { featureOf } from './features.mjs';

/**
 * @typedef {object} Export
 * @property {string} name
 * @property {string} entry
 *
 * @typedef {object} ApiSymbol
 * @property {import('typedoc').DeclarationReflection} declaration
 * @property {string} name
 * @property {string} label the name as it is used: `@Locked`, `redis()`
 * @property {boolean} isType
 * @property {string} entry the entry point to import it from
 * @property {Export[]} aliases its other exports
 * @property {import('./features.mjs').Feature} feature
 * @property {string} page its address without the extension
 */

/** @param {string} entry */
export const importPathOf = (entry) => (entry === 'index' ? 'nestjs-interlock' : `nestjs-interlock/${entry}`);

/**
 * @param {import('typedoc').ProjectReflection} project
 * @returns {ApiSymbol[]}
 */
export function symbolsOf(project) {
  const symbols = [...exportsByDeclaration(project)].map(([declaration, [main, ...aliases]]) => {
    const source = project.getSymbolIdFromReflection(declaration)?.packagePath.replace(/^lib\//, '') ?? '';
    const feature = featureOf(main.entry, `${source}#${main.name}`);
    return {
      declaration,
      name: main.name,
      label: labelOf(declaration, main.name),
      isType: declaration.kindOf([ReflectionKind.Interface, ReflectionKind.TypeAlias]),
      entry: main.entry,
      aliases,
      feature,
      page: `api/${feature.folder}/${main.name}`,
    };
  });
  // Names may be equal, or differ only in case, which some file systems ignore.
  const used = new Set();
  for (const symbol of symbols.toSorted((a, b) => Number(a.isType) - Number(b.isType))) {
    while (used.has(symbol.page.toLowerCase())) symbol.page += symbol.isType ? '-type' : '-value';
    used.add(symbol.page.toLowerCase());
  }
  return symbols;
}

/**
 * @param {import('typedoc').ProjectReflection} project
 * @returns {Map<import('typedoc').DeclarationReflection, Export[]>} in the order of the entry points
 */
function exportsByDeclaration(project) {
  const found = new Map();
  for (const [entry, source] of Object.entries(entries)) {
    const module = project.children?.find(({ name }) => name === source.replace(/\/index$/, ''));
    if (!module) throw new Error(`TypeDoc did not read the entry point ${source}.`);
    for (const child of module.children ?? []) {
      const declaration = child.isReference() ? child.getTargetReflectionDeep() : child;
      found.set(declaration, [...(found.get(declaration) ?? []), { name: child.name, entry }]);
    }
  }
  return found;
}

/** @param {import('typedoc').DeclarationReflection} declaration @param {string} name */
function labelOf(declaration, name) {
  if (!declaration.kindOf(ReflectionKind.Function)) return name;
  return /^[A-Z]/.test(name) ? `@${name}` : `${name}()`;
}
