/** In signs that every database and each of its sessions takes as they are. */
export function encodeContent(envelope: string): string {
  return Buffer.from(envelope).toString('base64');
}

/** What was {@link encodeContent}; answers are sent as they are. */
export function decodeContent(text: string): string {
  return text.startsWith('=') ? text : Buffer.from(text, 'base64').toString();
}

/** What has another meaning to a database, or is no ASCII, is written as `~` and four digits. */
export function escapeName(name: string): string {
  return name.replace(
    /[^A-Za-z0-9.-]/g,
    (character) => `~${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
