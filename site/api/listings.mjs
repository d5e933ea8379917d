/** The pages and sidebars that list the symbols of the API reference. */
import { ReflectionKind } from 'typedoc';
import { FEATURES, FIRST_STEPS, SERVICE_METHODS } from './features.mjs';
import { importPathOf } from './symbols.mjs';

/** @typedef {import('./symbols.mjs').ApiSymbol} ApiSymbol */
/** @typedef {import('./features.mjs').Feature} Feature */

/** The symbols that a user writes come before the types that describe them. */
const KINDS = ['Decorators', 'Classes', 'Functions and constants', 'Types'];
/** A listing repeats the pages that it links to. */
const NOT_INDEXED = '---\nsearch: false\n---\n';

/** @param {ApiSymbol} symbol */
function kindOf({ label, isType, declaration }) {
  if (isType) return 'Types';
  if (label.startsWith('@')) return 'Decorators';
  return declaration.kindOf(ReflectionKind.Class) ? 'Classes' : 'Functions and constants';
}

/** @param {Feature} feature @param {ApiSymbol[]} symbols */
function symbolsIn(feature, symbols) {
  const rank = (/** @type {ApiSymbol} */ symbol) => KINDS.indexOf(kindOf(symbol));
  return symbols
    .filter((symbol) => symbol.feature === feature)
    .toSorted((a, b) => rank(a) - rank(b) || a.name.localeCompare(b.name));
}

/** @param {ApiSymbol} symbol */
const linkTo = ({ label, page }) => `[\`${label}\`](/${page}.md)`;

/** @param {Feature} feature */
function methodLinksOf({ folder }) {
  return (SERVICE_METHODS.get(folder) ?? []).map(
    (name) => `[\`LockService.${name}()\`](/api/locks/LockService.md#${name.toLowerCase()})`,
  );
}

/**
 * The first sentence of a symbol's comment.
 * @param {ApiSymbol} symbol
 */
function summaryOf({ declaration }) {
  const comment = declaration.comment ?? declaration.signatures?.[0]?.comment;
  const parts = comment?.summary ?? [];
  const text = parts.map(({ kind, text }) => (kind === 'inline-tag' ? `\`${text}\`` : text)).join('');
  const [sentence = ''] = text.replace(/\s+/g, ' ').match(/(`[^`]*`|.)*?(\.(?= )|$)/) ?? [];
  return sentence.replaceAll('|', '\\|');
}

/** @param {string[]} headers @param {string[][]} rows */
function table(headers, rows) {
  return [headers, headers.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |\n`).join('');
}

/** @param {ApiSymbol[]} symbols */
export function overview(symbols) {
  const firstSteps = FIRST_STEPS.map(([task, name]) => {
    const symbol = symbols.find((one) => one.name === name);
    if (!symbol) throw new Error(`site/api/features.mjs names ${name}, which is not exported.`);
    return [task, linkTo(symbol), `\`${importPathOf(symbol.entry)}\``];
  });
  const features = FEATURES.map((feature) => {
    const values = symbolsIn(feature, symbols).filter(({ isType }) => !isType);
    const links = [...values.map(linkTo), ...methodLinksOf(feature)];
    const names = links.length > 0 ? `: ${links.join(', ')}` : '';
    return `- **[${feature.title}](/api/${feature.folder}/index.md)**${names}\n`;
  });
  return [
    NOT_INDEXED,
    '# API reference\n',
    'Every export has a page with its signature and options. For working examples, see [getting started](/docs/guides/getting-started.md) and the guides.\n',
    '## Start here\n',
    table(['Task', 'Use', 'Import from'], firstSteps),
    '## Features\n',
    'The page of a feature also lists its types.\n',
    features.join(''),
  ].join('\n');
}

/** @param {Feature} feature @param {ApiSymbol[]} symbols */
export function featurePage(feature, symbols) {
  const own = symbolsIn(feature, symbols);
  const tables = KINDS.flatMap((kind) => {
    const rows = own.filter((one) => kindOf(one) === kind).map((one) => [linkTo(one), summaryOf(one)]);
    return rows.length > 0 ? [`## ${kind}\n`, table(['Name', 'Purpose'], rows)] : [];
  });
  const manual = `[manual](/docs/${feature.manual}.md)`;
  const heading = `# ${feature.title}\n`;
  const source = `\`${importPathOf(feature.entry ?? 'index')}\``;
  const introduction = `Import these from ${source}. The ${manual} has examples.\n`;
  const methods = methodLinksOf(feature);
  const seeAlso = methods.length > 0 ? [`See also ${methods.join(', ')}.\n`] : [];
  return [NOT_INDEXED, heading, introduction, ...seeAlso, ...tables].join('\n');
}

/**
 * The heading and import line that replace TypeDoc's heading.
 * @param {ApiSymbol} symbol
 */
export function symbolHeader({ name, label, isType, entry, aliases, feature }) {
  const others = aliases.map(
    (one) => `\`${importPathOf(one.entry)}\`${one.name === name ? '' : ` as \`${one.name}\``}`,
  );
  return [
    `# ${label}\n`,
    `\`import ${isType ? 'type ' : ''}{ ${name} } from '${importPathOf(entry)}'\`\n`,
    `[${feature.title}](/api/${feature.folder}/index.md) · [Manual](/docs/${feature.manual}.md)` +
      (others.length > 0 ? ` · Also exported by ${others.join(' and ')}` : ''),
  ].join('\n');
}

/**
 * One sidebar per feature, in which only that feature lists its symbols. Rendering all of them on every page would
 * dominate the build.
 * @param {ApiSymbol[]} symbols
 */
export function sidebars(symbols) {
  const sidebarOf = (/** @type {Feature | undefined} */ open) => {
    const items = FEATURES.map((feature) => ({
      text: feature.title,
      link: `/api/${feature.folder}/`,
      ...(feature === open && {
        items: symbolsIn(feature, symbols).map(({ label, page }) => ({ text: label, link: `/${page}` })),
      }),
    }));
    return [{ text: 'API reference', link: '/api/', items }];
  };
  return Object.fromEntries([
    ['/api/', sidebarOf(undefined)],
    ...FEATURES.map((feature) => [`/api/${feature.folder}/`, sidebarOf(feature)]),
  ]);
}
