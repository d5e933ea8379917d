/** Encodes signals and their names as ASCII that is safe in every database encoding and SQL mode. */

export function encodeContent(envelope: string): string {
  return Buffer.from(envelope).toString('base64');
}

/** Acknowledgements start with `=` and are not encoded. */
export function decodeContent(text: string): string {
  return text.startsWith('=') ? text : Buffer.from(text, 'base64').toString();
}

/** Writes special and non-ASCII characters as `~` and four hex digits. */
export function escapeName(name: string): string {
  return name.replace(
    /[^A-Za-z0-9.-]/g,
    (character) => `~${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
