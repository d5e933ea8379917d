/**
 * How the search indexes and ranks. VitePress sends these functions to the browser as source text, so those that run
 * on a query must not refer to anything outside themselves.
 *
 * Beside its words, a section has exact terms, which start with `=` and outweigh the rank of its page: the symbol or
 * error code that it describes, and phrases of the messages that it quotes.
 */

const MESSAGES_PAGE = 'docs/reference/troubleshooting';
const ENTITIES = { '&lt;': '<', '&gt;': '>', '&quot;': '"', '&amp;': '&' };

/**
 * The weight of a match, by the kind of page.
 * @param {string} id the address of a section
 * @param {string} term
 */
function boostDocument(id, term) {
  // "redis" or "migration" is more often a topic than the function of that name.
  if (/^=[a-z]+$/.test(term)) return 0.003;
  if (term.startsWith('=')) return 1;
  const [, folder, page] = /^\/docs\/([\w-]+)\/([\w-]+)/.exec(id) ?? [];
  // The pages that solve a task come first, then those about operations, then the details.
  const task = /^(bullmq|microservices|queues|recipes|scripts|sharding|stored-jobs|switching)$/;
  const operations =
    /^(capacity|console|error-trackers|known-issues|metrics|production|troubleshooting|upgrading)$/;
  if (id.startsWith('/#') || folder === 'backends') return 0.4;
  if (id.startsWith('/sample/') || (folder === 'reference' && page === 'benchmarks')) return 0.15;
  if (folder === 'rare-cases' || page === 'guarantees') return 0.28;
  if (folder === 'guides') return operations.test(page) ? 0.4 : 1;
  if (folder === 'reference') return task.test(page) ? 1 : operations.test(page) ? 0.4 : 0.28;
  return 0.08;
}

/**
 * Drops filler words, and reduces the others to a stem, so that "migrations" finds "migrate".
 * @param {string} term
 */
function processTerm(term) {
  if (term.startsWith('=')) return term;
  const word = term.toLowerCase();
  const filler = /^(an?|and|are|by|can|do|does|for|how|i|in|is|it|its|my|of|on|or|that|the|to|what|with)$/;
  if (filler.test(word)) return null;
  return word
    .replace(/^postgresql$/, 'postgres')
    .replace(/(?<=\w{2})ie[sd]$/, 'y')
    .replace(/(?<=\w{2}[^su])(?<!redi)s$/, '')
    .replace(/(?<=\w{3})(ing|ed|e)$|(?<=\w{4})ion$|(?<=\w{5}en)(cy|t)$/, '')
    .replace(/(?<=\w{2}([bgmnpt]))\1$/, '');
}

/**
 * The terms of a query: its phrases of two to four words, or the exact term of its only word, and then its words.
 * @param {string} query
 */
function tokenizeQuery(query) {
  const words = query.match(/[\p{L}\p{N}_]+/gu) ?? [];
  const phrases = [2, 3, 4].flatMap((length) =>
    words.slice(length - 1).map((_, start) => words.slice(start, start + length).join(' ')),
  );
  return [
    ...(words.length === 1 ? [`=${words[0]}`] : phrases.map((one) => `=${one.toLowerCase()}`)),
    ...words,
  ];
}

/**
 * The terms of a section's field. An identifier also counts as its parts, so that "prisma" finds `PrismaService`.
 * @param {string} text
 * @param {string} [field]
 */
function tokenize(text, field) {
  if (field === 'exact') return text.split('\n');
  const words = text.replace(/&\w+;/g, (entity) => ENTITIES[entity] ?? ' ').match(/[\p{L}\p{N}_]+/gu) ?? [];
  return words.flatMap((word) => [...new Set([word, ...word.split(/_|(?<=[a-z])(?=[A-Z][a-z])/)])]);
}

/**
 * A message is found by any four consecutive words, which a task's description seldom shares; a shorter one as a whole.
 * @param {string} quote
 */
function exactTermsOf(quote) {
  const terms = tokenizeQuery(quote.replace(/&\w+;/g, ' '));
  const wordCount = (/** @type {string} */ term) => term.split(' ').length;
  const longest = Math.max(...terms.map(wordCount));
  return terms.filter((term) => (longest > 1 ? wordCount(term) === longest : /^=[A-Z_]+$/.test(term)));
}

/**
 * @param {{ id: string, title: string, titles: string[], text: string }} section
 * @param {string} field
 */
function extractField(section, field) {
  if (field !== 'exact') return section[field];
  const { id, title, titles, text } = section;
  if (id.startsWith('/api/')) {
    const isSymbol = !id.includes('/#') && titles.length === 0;
    return isSymbol ? title.replace(/^@?(\w+).*/, '=$1') : undefined;
  }
  if (!id.startsWith(`/${MESSAGES_PAGE}`)) return undefined;
  const quotes = [...(title.match(/\b[A-Z]+_[A-Z_]+\b/g) ?? []), ...(text.match(/(?<=«)[^»]+/g) ?? [])];
  return quotes.flatMap((quote) => quote.split('…').flatMap(exactTermsOf)).join('\n') || undefined;
}

/**
 * The HTML that is indexed.
 * @param {string} source
 * @param {{ relativePath: string, frontmatter?: { search?: boolean } }} environment
 * @param {import('vitepress').MarkdownRenderer} markdown
 */
function render(source, environment, markdown) {
  const { relativePath } = environment;
  // The index needs only the text, and highlighting is slow.
  let text = source.replace(/^( *[`~]{3,})\w+/gm, '$1');
  // A result is a symbol or a method, not its "Parameters" or "Returns".
  if (/^api\/.*(?<!index)\.md$/.test(relativePath)) text = text.replace(/^#{2,} (?!.*\(\)$).*/gm, '');
  const html = markdown.render(text, Object.assign(environment, { isForSearch: true }));
  if (environment.frontmatter?.search === false) return '';
  if (!relativePath.startsWith(MESSAGES_PAGE)) return html;
  // An entry opens with the messages that it explains.
  return html.replace(/<li>(<code>.*?<\/code>(, )?)+/g, (quotes) =>
    quotes.replace(/<code>(.*?)<\/code>/g, '«$1»'),
  );
}

/** @type {import('vitepress').DefaultTheme.LocalSearchOptions} */
export const searchOptions = {
  detailedView: true,
  _render: render,
  miniSearch: {
    options: { fields: ['title', 'titles', 'text', 'exact'], extractField, tokenize, processTerm },
    searchOptions: {
      tokenize: tokenizeQuery,
      boost: { exact: 100, title: 4, titles: 1.5, text: 2 },
      boostDocument,
      // Only the last word may be unfinished.
      prefix: (term, index, terms) => index === terms.length - 1 && /^\w{2,}$/.test(term),
      // In a short word, one wrong letter makes another word: "click" and "clock".
      fuzzy: (term) => (/^\w{6,}$/.test(term) ? 1 : false),
      weights: { prefix: 0.2, fuzzy: 0.1 },
    },
  },
};
