/** Generates the API reference from the TSDoc comments: a page per symbol, a page per feature, and an overview. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Application, Converter, ReflectionKind } from 'typedoc';
import { MarkdownPageEvent, MemberRouter } from 'typedoc-plugin-markdown';
import { entries } from '../../scripts/build/entries.mjs';
import { root } from '../../scripts/run.mjs';
import { API_SIDEBARS, PAGES } from '../folders.mjs';
import { writePage } from '../pages.mjs';
import { FEATURES } from './features.mjs';
import { featurePage, overview, sidebars, symbolHeader } from './listings.mjs';
import { symbolsOf } from './symbols.mjs';

/** @typedef {import('./symbols.mjs').ApiSymbol} ApiSymbol */

/** Methods that only Nest or the runtime calls. */
const HOOKS = /^(onModule(Init|Destroy)|(on|before)Application(Bootstrap|Shutdown)|\[hasInstance\])$/;

const OPTIONS = {
  plugin: [fileURLToPath(import.meta.resolve('typedoc-plugin-markdown'))],
  entryPoints: Object.values(entries).map((source) => join(root, 'lib', `${source}.ts`)),
  tsconfig: join(root, 'tsconfig.build.json'),
  out: join(PAGES, 'api'),
  readme: 'none',
  router: 'feature',
  logLevel: 'Warn',
  // `npm run check` does that, several times faster.
  skipErrorChecking: true,
  disableSources: true,
  excludeInternal: true,
  excludeExternals: true,
  validation: { notExported: false, invalidLink: true },
  // Its anchors count members, which have no heading, so they differ from those of the headings.
  useHTMLAnchors: true,
  anchorPrefix: 'api-',
  hidePageHeader: true,
  hideBreadcrumbs: true,
  useCodeBlocks: true,
  expandObjects: true,
  expandParameters: true,
  parametersFormat: 'table',
  propertiesFormat: 'table',
  typeDeclarationFormat: 'table',
  indexFormat: 'table',
  tableColumnSettings: { hideModifiers: true, hideInherited: true, hideOverrides: true, hideDefaults: true },
};

/**
 * @returns {Promise<{ names: { name: string, page: string }[], problems: string[] }>} every exported name with its
 *   page, and the problems found
 */
export async function writeApiReference() {
  const app = await Application.bootstrapWithPlugins(OPTIONS, []);
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const method of project.getReflectionsByKind(ReflectionKind.Method))
      if (HOOKS.test(method.name) && method.parent?.kindOf(ReflectionKind.Class))
        project.removeReflection(method);
  });
  const project = await app.convert();
  if (!project) throw new Error('The sources could not be read.');
  app.validate(project);
  const symbols = symbolsOf(project);
  await writeSymbolPages(app, project, symbols);
  await writePage('api/index.md', overview(symbols));
  for (const feature of FEATURES)
    await writePage(`api/${feature.folder}/index.md`, featurePage(feature, symbols));
  await writePage(API_SIDEBARS, JSON.stringify(sidebars(symbols)));

  const hasWarnings = app.logger.hasErrors() || app.logger.hasWarnings();
  return {
    names: symbols,
    problems: [
      ...symbols.flatMap(undocumentedIn).map((name) => `${name} has no TSDoc summary`),
      ...(hasWarnings ? ['TypeDoc reported the problems printed above'] : []),
    ],
  };
}

/**
 * @param {Application} app
 * @param {import('typedoc').ProjectReflection} project
 * @param {ApiSymbol[]} symbols
 */
async function writeSymbolPages(app, project, symbols) {
  const byDeclaration = new Map(symbols.map((symbol) => [symbol.declaration, symbol]));
  class FeatureRouter extends MemberRouter {
    getIdealBaseName(reflection) {
      return byDeclaration.get(reflection)?.page.replace('api/', '') ?? `unused/${reflection.id}`;
    }

    buildPages(project) {
      return super.buildPages(project).filter(({ model }) => byDeclaration.has(model));
    }
  }
  app.renderer.defineRouter('feature', FeatureRouter);
  app.renderer.on(MarkdownPageEvent.END, (page) => {
    const header = symbolHeader(byDeclaration.get(page.model));
    page.contents = unquoteExamples(page.contents).replace(/^# .*/, () => header);
  });
  await app.generateOutputs(project);
}

/**
 * An example with decorators is a block quote only for the sake of editors; see docs/contributing/site.md.
 * @param {string} markdown
 */
function unquoteExamples(markdown) {
  return markdown.replace(/^>```ts\n(>.*\n)+?>```$/gm, (example) => example.replace(/^> ?/gm, ''));
}

/**
 * Exports and the methods of exported classes need a summary, on every overload: editors show it on hover, and a
 * comment with tags alone shows nothing.
 * @param {ApiSymbol} symbol
 * @returns {string[]}
 */
function undocumentedIn({ declaration }) {
  const isClass = declaration.kindOf(ReflectionKind.Class);
  const methods = isClass ? declaration.getChildrenByKind(ReflectionKind.Method) : [];
  const isDescribed = (/** @type {import('typedoc').Reflection} */ { comment }) =>
    Boolean(comment?.summary.length);
  return [declaration, ...methods]
    .filter((one) => !isDescribed(one) && !one.signatures?.every(isDescribed))
    .map((one) => one.getFriendlyFullName());
}
