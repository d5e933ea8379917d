import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { WrongAction } from './steering.js';

/** A request that gets nothing, and why. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly headers: OutgoingHttpHeaders = {},
  ) {
    super(message);
  }
}

/** On every answer, in the place of what the application says of its own pages. */
const HEADERS = {
  'cache-control': 'no-store',
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'content-type': 'application/json; charset=utf-8',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
};
const LONGEST_BODY = 10_000;

export function send(
  response: ServerResponse,
  status: number,
  body: string | Buffer,
  headers: OutgoingHttpHeaders = {},
): void {
  response.writeHead(status, { ...HEADERS, ...headers }).end(body);
}

export function reply(
  response: ServerResponse,
  status: number,
  value: unknown,
  headers: OutgoingHttpHeaders = {},
): void {
  send(response, status, JSON.stringify(value), headers);
}

export function queryOf({ url = '' }: IncomingMessage): URLSearchParams {
  return new URLSearchParams(url.split('?', 2)[1]);
}

/**
 * What was sent, as JSON.
 *
 * @param read what somebody before us has made of it
 * @throws WrongAction when it is none
 */
export async function bodyOf(request: IncomingMessage, read: unknown): Promise<unknown> {
  if (typeof read === 'object' && read !== null && !Buffer.isBuffer(read)) return read;
  try {
    return JSON.parse(
      typeof read === 'string' || Buffer.isBuffer(read) ? String(read) : await textOf(request),
    );
  } catch {
    throw new WrongAction('The request body must be an action in JSON.');
  }
}

async function textOf(request: IncomingMessage): Promise<string> {
  const parts: Buffer[] = [];
  let length = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    length += part.length;
    if (length > LONGEST_BODY) throw new WrongAction('The request body is too large.');
    parts.push(part);
  }
  return Buffer.concat(parts).toString();
}
