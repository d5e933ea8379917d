/** `npm run docs:search -- WORDS`: prints what the search box of the built site shows for a query. */
import { script } from '../../scripts/run.mjs';
import { loadSearch } from './built-index.mjs';

await script(async () => {
  const query = process.argv.slice(2).join(' ');
  if (!query.trim()) throw new Error('Name the words to search for: npm run docs:search -- double click');
  const results = (await loadSearch())(query);
  for (const [index, { id, headings }] of results.entries())
    console.log(`${String(index + 1).padStart(2)}. ${headings.join(' > ')}\n    ${id}`);
  if (results.length === 0) console.log(`No results for "${query}".`);
});
