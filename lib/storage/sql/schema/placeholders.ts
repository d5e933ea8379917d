/** Expands the `{{…}}` placeholders in the SQL files of locks and queues. */

/** Expressions with arguments, where a stored function would cost a call per row and on MySQL need further privileges. */
export type SqlMacros = Readonly<Record<string, (...args: string[]) => string>>;

/**
 * `{{name}}` is a value and `{{name(a, b)}}` a macro, whose arguments contain no commas. A value of several lines is
 * indented like the line that it is placed in.
 */
export function expandPlaceholders(
  source: string,
  values: Readonly<Record<string, string>>,
  macros: SqlMacros = {},
): string {
  const expandLine = (line: string): string =>
    line.replaceAll(/\{\{(\w+)(?:\((.*?)\))?\}\}/g, (placeholder, name: string, args?: string) => {
      const text = args === undefined ? values[name] : macros[name]?.(...args.split(', '));
      if (text === undefined) throw new Error(`Unknown SQL placeholder ${placeholder}`);
      return text.replaceAll('\n', `\n${/^ */.exec(line)?.[0] ?? ''}`);
    });
  return source.split('\n').map(expandLine).join('\n');
}
