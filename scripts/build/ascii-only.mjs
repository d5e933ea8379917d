/** V8 keeps a whole source file at two bytes per character if one character needs that, even in a comment. */

/** In a raw template or after a backslash, an escape sequence would not mean the character. */
const CANNOT_BE_ESCAPED = /(?:String\.raw`[^`]*|(?<!\\)\\(?:\\\\)*)[\u0080-\uffff]/;

/** @param {string} code */
export function escapeNonAscii(code) {
  const [found] = CANNOT_BE_ESCAPED.exec(code) ?? [];
  if (found) throw new Error(`The build cannot escape the last character of ${found}; write it in ASCII.`);
  return code.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** @type {import('rolldown').Plugin} */
export const asciiOnly = {
  name: 'ascii-only',
  generateBundle(_options, files) {
    for (const file of Object.values(files)) if (file.type === 'chunk') file.code = escapeNonAscii(file.code);
  },
};
