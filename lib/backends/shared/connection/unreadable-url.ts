import { BackendError } from '../../../spi/backend-error.js';
import { addressOption } from './remedies.js';

export const ESCAPE_PASSWORD =
  'escape characters such as # / ? @ % in the password with encodeURIComponent()';

/**
 * What a client says of a URL that it cannot read carries that URL, with the password in it; so this takes its place.
 *
 * @param call what was given the URL: `redis`
 * @param example a URL of that kind
 * @returns undefined when something else is wrong
 */
export function unreadableUrl(call: string, example: string, reason: unknown): BackendError | undefined {
  if (typeof reason !== 'object' || reason === null) return undefined;
  const { code, name } = reason as { readonly code?: unknown; readonly name?: unknown };
  if (code !== 'ERR_INVALID_URL' && name !== 'URIError') return undefined;
  return invalidUrl(call, example);
}

/** @param reason what is wrong, without any part of the address; by default, an unescaped password is assumed */
export function invalidUrl(call: string, example: string, reason?: string): BackendError {
  const advice = reason
    ? `${reason}; use the form ${example}`
    : `use the form ${example}, and ${ESCAPE_PASSWORD}`;
  return new BackendError(`Cannot parse ${addressOption(call)}: ${advice}.`, 'denied', {
    code: 'BACKEND_URL_INVALID',
  });
}
