/** Plugins for the Markdown renderer of VitePress. */

/** A table with many columns of short values is a comparison, which keeps its columns on a phone and scrolls. */
const MIN_COMPARISON_COLUMNS = 4;
const MAX_VALUE_LENGTH = 40;

/**
 * Marks the other tables, and gives each cell the heading of its column, so that a phone can show a row as a block.
 * @param {import('vitepress').MarkdownRenderer} markdown
 */
export function labelTableCells(markdown) {
  const textOf = (inline) =>
    inline.children.map(({ type, content }) => (type === 'html_inline' ? '' : content)).join('');
  markdown.core.ruler.push('label_table_cells', ({ tokens }) => {
    let table;
    let headings = [];
    let column = 0;
    for (const [index, token] of tokens.entries()) {
      if (token.type === 'table_open') [table, headings] = [token, []];
      if (token.type === 'tr_open') column = 0;
      if (token.type === 'th_open') headings.push(textOf(tokens[index + 1]));
      if (token.type !== 'td_open') continue;
      token.attrSet('data-label', headings[column++]);
      const isComparison =
        headings.length >= MIN_COMPARISON_COLUMNS && textOf(tokens[index + 1]).length <= MAX_VALUE_LENGTH;
      if (!isComparison) table.attrSet('class', 'stacked');
    }
  });
  // The rule of VitePress drops attributes.
  markdown.renderer.rules['table_open'] = (tokens, index, _options, _environment, renderer) =>
    `<table tabindex="0"${renderer.renderAttrs(tokens[index])}>\n`;
}

/**
 * Hands a page to Vue as one string. The pages use no components, so braces are text, as on GitHub, and compiling
 * each element of each page twice would be the slowest part of the build.
 * @param {import('vitepress').MarkdownRenderer} markdown
 */
export function renderAsStaticHtml(markdown) {
  const render = markdown.render.bind(markdown);
  markdown.render = (source, environment) => {
    const html = render(source, environment);
    if (environment?.isForSearch) return html;
    return `<div v-html="${markdown.utils.escapeHtml(JSON.stringify(html))}"></div>`;
  };
}
