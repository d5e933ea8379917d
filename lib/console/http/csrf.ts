/** Rejects cross-site requests to the console. */
import type { IncomingMessage } from 'node:http';

/** Forms cannot send a custom header, and cross-origin scripts need a preflight. */
const CONSOLE_HEADER = 'x-interlock-console';

/** Returns the reason to reject a read, if any. Non-browser clients send no origin headers and are allowed. */
export function readViolation({ headers }: IncomingMessage): string | undefined {
  const site = headers['sec-fetch-site'];
  const { origin, host } = headers;
  const isForeign =
    site === undefined
      ? origin !== undefined && !matchesHost(origin, host)
      : !['same-origin', 'none'].includes(String(site));
  return isForeign ? 'Cross-site reads are not allowed.' : undefined;
}

/** Returns the reason to reject an action, if any. Actions must prove their origin. */
export function writeViolation({ headers }: IncomingMessage): string | undefined {
  if (headers[CONSOLE_HEADER] === undefined)
    return `Actions are accepted only from the console page: the ${CONSOLE_HEADER} header is missing.`;
  const site = headers['sec-fetch-site'];
  const { origin, host } = headers;
  const isOwn = site === undefined ? matchesHost(origin, host) : site === 'same-origin';
  if (isOwn) return undefined;
  return site === undefined
    ? `The request origin (${origin ?? 'missing'}) does not match the console host (${host ?? 'missing'}). If the console is behind a proxy, forward the Host header.`
    : 'Cross-site actions are not allowed.';
}

function matchesHost(origin: string | undefined, host: string | undefined): boolean {
  if (origin === undefined || host === undefined || !URL.canParse(origin)) return false;
  return new URL(origin).host === host.toLowerCase();
}
