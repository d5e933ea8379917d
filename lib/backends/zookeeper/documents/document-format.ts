/**
 * Stored format 1: `<folder>/.documents-1/<collection>/<bucket>/_<name>/<version>`. A document's node holds its
 * version, a space and its text. Its only child is named after the version.
 */
import { createHash, randomBytes } from 'node:crypto';
import type { VersionedDocument } from '../../../spi/document-link.js';
import { BackendError } from '../../../spi/backend-error.js';

/** Lock keys contain a colon, and every release ignores the other children of the folder. */
export function collectionPath(folder: string, collection: string): string {
  return `${folder}/.documents-1/${collection}`;
}

/** ZooKeeper cannot paginate children, so a collection is spread over 256 nodes. */
export function bucketPath(root: string, name: string): string {
  return `${root}/${createHash('sha256').update(name).digest('hex').slice(0, 2)}`;
}

/** The underscore makes '', '.' and '..' valid path segments. */
export function documentPath(root: string, name: string): string {
  return `${bucketPath(root, name)}/_${encodeURIComponent(name)}`;
}

/** Undefined for a foreign node. */
export function documentNameOf(segment: string): string | undefined {
  try {
    return segment.startsWith('_') ? decodeURIComponent(segment.slice(1)) : undefined;
  } catch {
    return undefined;
  }
}

/** Random, because node versions repeat after a deletion, and transaction IDs after a restore. */
export function newVersion(): string {
  return randomBytes(12).toString('hex');
}

export function encodeDocument(version: string, text: string): string {
  return `${version} ${text}`;
}

export function decodeDocument(path: string, data: Buffer): Omit<VersionedDocument, 'name'> {
  const content = data.toString();
  const version = /^[0-9a-f]{24}(?= )/.exec(content)?.[0];
  if (version === undefined)
    throw new BackendError(
      `The ZooKeeper node ${path} cannot be read, because another program changed its data. Delete it with its child.`,
      'denied',
    );
  return { version, text: content.slice(version.length + 1) };
}
