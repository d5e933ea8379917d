/**
 * Finds the tests of a release that the next release, or the working tree, has edited or deleted. The others run there.
 * Code is compared by its syntax, wherever it is, so moves, formatting, titles and additions make no difference.
 */
import ts from 'typescript';

/** @typedef {readonly [start: number, end: number] | 'file'} Range the call that declares the affected tests */

const TEST = /^(it|test|scenario)(\.concurrent)?(\.each\b|$)/;
const SUITE = /^describe(\.each\b|$)/;
const ASSERTION = /^(await )?(expect|assert|until)|^[\w.]*(violations|problems)\.push|^yield /;
const LABEL = / ?\[(\d+(, \d+)*|seam)\] ?/g;
const PATH = /^(\.\.?(\/|$)|(lib|test)\/)/;
/** Replacing a deprecated name is no edit; `test/core/deprecated-names` covers these. */
const ALIASES = new Map([
  ['stay', 'heartbeatWaiters'],
  ['doubt', 'revalidate'],
  ['sideBySide', 'concurrency'],
  ['maxConcurrency', 'concurrency'],
  ['turns', 'localHandoff'],
]);
/** The time that a sampled run spends on whole specs for one edited helper, unless the fastest takes longer. */
const SAMPLE_SECONDS = 90;

/** @param {ts.Node} node @returns {string} */
function syntaxOf(node) {
  if (ts.isTypeNode(node)) return '';
  if (ts.isParenthesizedExpression(node)) return syntaxOf(node.expression);
  if ('text' in node && typeof node.text === 'string')
    return PATH.test(node.text)
      ? 'path'
      : JSON.stringify(ALIASES.get(node.text) ?? node.text.replace(LABEL, ''));
  let children = 'operator' in node ? String(node.operator) : '';
  node.forEachChild((child) => void (children += syntaxOf(child)));
  return `${node.kind}(${children})`;
}

/** @param {ts.Node} node @param {RegExp} callee */
const callOf = (node, callee) =>
  ts.isCallExpression(node) && node.arguments.length > 1 && callee.test(node.expression.getText())
    ? node
    : undefined;

/** Includes the condition of an assertion, which is all that a model's oracle has. @param {ts.Node} node @returns {boolean} */
function isAssertion(node) {
  if (ts.isIfStatement(node)) return ASSERTION.test(node.thenStatement.getText());
  return ts.isCallExpression(node) && ASSERTION.test(node.getText());
}

/**
 * The syntax of an assertion and of the local variables that it depends on, except those that set something up.
 * @param {ts.Node} assertion
 */
function withInputs(assertion) {
  let syntax = syntaxOf(assertion);
  for (let block = assertion.parent; !ts.isSourceFile(block); block = block.parent) {
    const statements = ts.isBlock(block) ? block.statements.filter(ts.isVariableStatement) : [];
    for (const variable of statements.flatMap((one) => one.declarationList.declarations).toReversed())
      if (syntax.includes(syntaxOf(variable.name)) && !/\b(await|new) /.test(variable.getText()))
        syntax += syntaxOf(variable);
  }
  return syntax;
}

/** A decorator of a fixture, a constant, or a row of a table that holds no further table. @param {ts.Node} node */
function isData(node) {
  const { parent } = node;
  if (ts.isVariableDeclaration(parent))
    return ts.isLiteralExpression(node) || ts.isBinaryExpression(node) || ts.isTemplateExpression(node);
  if (ts.isPropertyAssignment(node) && ts.isObjectLiteralExpression(node.initializer)) return false;
  return ts.isDecorator(node) || ts.isArrayLiteralExpression(parent) || ts.isObjectLiteralExpression(parent);
}

/**
 * The parts of a file that state what is expected. A test counts as a whole, because its steps decide what its
 * assertions mean. Of a helper function only the assertions count, so that it can be extended for a new test.
 * @param {string} file
 * @param {string} text
 */
function expectationsOf(file, text) {
  /** @type {{ key: string, range: Range }[]} */
  const found = [];
  /** @param {ts.Node} node @param {string} owner tells equal rows apart @param {Range} range @param {boolean} inHelper */
  const visit = (node, owner, range, inHelper) => {
    // `const scenario = (title, body) => it(…)` is a helper, and its calls are the tests
    const isWrapped = ts.isArrowFunction(node.parent) && ts.isVariableDeclaration(node.parent.parent);
    const test = isWrapped ? undefined : callOf(node, TEST);
    const suite = callOf(node, SUITE);
    if (test || suite) range = [node.getStart(), node.end];
    if (test) {
      const key = test.arguments.slice(1).map(syntaxOf).join();
      found.push({ key, range });
      visit(test.expression, key, range, false);
    } else if (isAssertion(node)) {
      found.push({ key: withInputs(node), range });
    } else if (!inHelper && isData(node)) {
      found.push({ key: owner + syntaxOf(node), range });
    } else {
      if (ts.isVariableDeclaration(node) || ts.isPropertyAssignment(node)) owner += syntaxOf(node.name);
      if (ts.isFunctionLike(node)) inHelper ||= !callOf(node.parent, SUITE);
      node.forEachChild((child) => visit(child, owner, range, !suite && inHelper && !ts.isDecorator(child)));
    }
  };
  // the data in the support folder configures servers and fixtures
  const isSupport = file.startsWith('test/support/');
  ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true).forEachChild((node) =>
    visit(node, '', 'file', isSupport),
  );
  return found;
}

/**
 * The released files that have lost an expectation. Both arguments map paths to their text.
 * @param {ReadonlyMap<string, string>} released
 * @param {ReadonlyMap<string, string>} current
 * @returns {Map<string, Range[]>}
 */
export function editedRanges(released, current) {
  const before = [...released]
    .filter(([file, text]) => current.get(file) !== text)
    .map(([file, text]) => ({ file, expectations: expectationsOf(file, text) }));
  // data that has moved into the support folder still counts
  const after = [...current]
    .filter(([file, text]) => released.get(file) !== text)
    .map(([, text]) => expectationsOf('current.ts', text).map(({ key }) => key));
  // Each file first claims from the one that is most like it, so that equal code in another file hides no edit.
  const sets = after.map((keys) => new Set(keys));
  const unmatched = before.map(({ file, expectations }) => {
    const scores = sets.map(
      (keys) =>
        expectations.filter(({ key }) => keys.has(key)).length / (keys.size + expectations.length + 1),
    );
    const successor = after[scores.indexOf(Math.max(...scores))] ?? [];
    return { file, rest: expectations.filter(({ key }) => !claim(successor, key)) };
  });
  const unclaimed = after.flat();
  return new Map(
    unmatched.flatMap(({ file, rest }) => {
      const ranges = rest.filter(({ key }) => !claim(unclaimed, key)).map(({ range }) => range);
      return ranges.length > 0 ? [[file, [...new Set(ranges)]]] : [];
    }),
  );
}

/** Removes one occurrence, and tells whether there was one. @param {string[]} keys @param {string} key */
function claim(keys, key) {
  const index = keys.indexOf(key);
  if (index >= 0) keys.splice(index, 1);
  return index >= 0;
}

/**
 * The specs to run, and which of their tests.
 * @param {readonly { file: string, modules: ReadonlySet<string>, seconds: number }[]} specs
 * @param {ReadonlyMap<string, readonly Range[]>} edits
 * @param {boolean} isSampled
 */
export function selectSpecs(specs, edits, isSampled) {
  /** @type {Record<string, 'all' | 'edited'>} */
  const selection = {};
  const fastestFirst = specs.toSorted((one, other) => one.seconds - other.seconds);
  for (const [module, ranges] of edits) {
    let total = 0;
    for (const [index, { file, seconds }] of fastestFirst
      .filter(({ modules }) => modules.has(module))
      .entries()) {
      total += seconds;
      const hasTime = !isSampled || index === 0 || total <= SAMPLE_SECONDS;
      if (ranges.includes('file') && hasTime) selection[file] = 'all';
      else if (ranges.some((range) => range !== 'file')) selection[file] ??= 'edited';
    }
  }
  return selection;
}

/**
 * Wraps each range in a call of `declareEdited`, which `test-filter.ts` defines.
 * @param {string} text
 * @param {readonly Range[]} ranges
 */
export function markTests(text, ranges) {
  return ranges
    .flatMap((range) =>
      range === 'file'
        ? []
        : [
            { at: range[0], code: 'declareEdited(() => ' },
            { at: range[1], code: ')' },
          ],
    )
    .toSorted((one, other) => other.at - one.at)
    .reduce((marked, { at, code }) => marked.slice(0, at) + code + marked.slice(at), text);
}
