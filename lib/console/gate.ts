import type { IncomingMessage } from 'node:http';

/** Only a page of ours sends it: no form can, and a script elsewhere has to ask first. */
export const OWN_HEADER = 'x-interlock-console';

/** Why a request to read is refused; undefined when it may. Whoever is no browser says nothing of all this, and may. */
export function readingObjection({ headers }: IncomingMessage): string | undefined {
  const site = headers['sec-fetch-site'];
  const { origin, host } = headers;
  const isForeign =
    site === undefined
      ? origin !== undefined && !isAt(origin, host)
      : !['same-origin', 'none'].includes(String(site));
  return isForeign ? 'Cross-site reads are not allowed.' : undefined;
}

/** The same for one that changes something, which has to show where it comes from. */
export function writingObjection({ headers }: IncomingMessage): string | undefined {
  if (headers[OWN_HEADER] === undefined)
    return `Actions are accepted only from the console page: the ${OWN_HEADER} header is missing.`;
  const site = headers['sec-fetch-site'];
  const { origin, host } = headers;
  const isOwn = site === undefined ? isAt(origin, host) : site === 'same-origin';
  if (isOwn) return undefined;
  return site === undefined
    ? `The request origin (${origin ?? 'missing'}) does not match the console host (${host ?? 'missing'}). If the console is behind a proxy, forward the Host header.`
    : 'Cross-site actions are not allowed.';
}

function isAt(origin: string | undefined, host: string | undefined): boolean {
  if (origin === undefined || host === undefined || !URL.canParse(origin)) return false;
  return new URL(origin).host === host.toLowerCase();
}
