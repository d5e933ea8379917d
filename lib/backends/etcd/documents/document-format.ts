/**
 * Stored format 1 of a document: the key `<folder>/~documents/<collection>/<name>`, without a lease, and the value
 * `<token>:<text>` or `<token>*<text, deflated, in base64>`.
 *
 * A version is `<revision>.<token>`. The token is random for each write, because revisions repeat after a restore.
 */
import { randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { deflateRaw, inflateRaw } from 'node:zlib';
import { errorMessage, quote } from '../../../common/errors/errors.js';
import { BackendError } from '../../../spi/backend-error.js';
import type { Compare, KeyValue } from '../client/messages.js';

/** Below the default of `--max-request-bytes`, which is 1.5 MiB. */
export const MAX_TEXT_BYTES = 2 ** 20;
/** Longer texts are compressed, because etcd retains every value until its history is compacted. */
const MAX_PLAIN_BYTES = 256;
const TOKEN_BYTES = 9;
const HEADER = /^([\w-]{12})([:*])/;

/** No lock prefix contains a tilde, and all sort before it, so scans for locks reach no document first. */
export function collectionPrefix(folder: string, collection: string): string {
  return `${folder}/~documents/${collection}/`;
}

export async function encode(text: string): Promise<string> {
  const token = randomBytes(TOKEN_BYTES).toString('base64url');
  const bytes = Buffer.byteLength(text);
  if (bytes > MAX_TEXT_BYTES)
    throw new BackendError(
      `A document of ${bytes} bytes was not written: the limit on etcd is ${MAX_TEXT_BYTES} bytes. Store less data in it.`,
      'denied',
    );
  if (bytes <= MAX_PLAIN_BYTES) return `${token}:${text}`;
  const packed = (await promisify(deflateRaw)(text)).toString('base64');
  return packed.length < bytes ? `${token}*${packed}` : `${token}:${text}`;
}

/** A value that another client wrote without a token is plain text. */
export async function decode({ key, value }: KeyValue): Promise<string> {
  const [header = '', , marker] = HEADER.exec(value) ?? [];
  const body = value.slice(header.length);
  if (marker !== '*') return body;
  try {
    const packed = Buffer.from(body, 'base64');
    return (await promisify(inflateRaw)(packed, { maxOutputLength: MAX_TEXT_BYTES })).toString();
  } catch (cause) {
    throw new BackendError(
      `The etcd key ${quote(key)} holds no valid document (${errorMessage(cause)}): delete it with \`etcdctl del\`.`,
      'denied',
      { cause },
    );
  }
}

export function versionOf({ modRevision, value }: Pick<KeyValue, 'modRevision' | 'value'>): string {
  return `${modRevision}.${HEADER.exec(value)?.[1] ?? ''}`;
}

/** A malformed version gets a revision that no key has. */
export function parseVersion(version: string): { readonly modRevision: string; readonly token: string } {
  const [, modRevision = '-1', token = ''] = /^([1-9]\d*)\.(.*)$/.exec(version) ?? [];
  return { modRevision, token };
}

/** The conditions, three at most, that a key has this version, or does not exist if the version is undefined. */
export function hasVersion(key: string, version: string | undefined): Compare[] {
  if (version === undefined) return [{ key, target: 'MOD', modRevision: '0' }];
  const { modRevision, token } = parseVersion(version);
  const sameRevision: Compare = { key, target: 'MOD', modRevision };
  if (token === '') return [sameRevision];
  // Only a value that starts with the token lies between these two.
  return [
    sameRevision,
    { key, target: 'VALUE', result: 'GREATER', value: token },
    { key, target: 'VALUE', result: 'LESS', value: `${token}~` },
  ];
}
