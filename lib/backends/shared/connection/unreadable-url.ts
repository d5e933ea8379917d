import { BackendError } from '../../../spi/backend-error.js';
import { addressOption } from './remedies.js';

export const ESCAPE_PASSWORD =
  'escape characters such as # / ? @ % in the password with encodeURIComponent()';

/** Replaces a driver's URL parse error, which contains the password. Returns undefined for other errors. */
export function unreadableUrl(factory: string, example: string, reason: unknown): BackendError | undefined {
  if (typeof reason !== 'object' || reason === null) return undefined;
  const { code, name } = reason as { readonly code?: unknown; readonly name?: unknown };
  if (code !== 'ERR_INVALID_URL' && name !== 'URIError') return undefined;
  return invalidUrl(factory, example);
}

/** @param reason what is wrong, without any part of the address; by default, an unescaped password is assumed */
export function invalidUrl(factory: string, example: string, reason?: string): BackendError {
  const advice = reason
    ? `${reason}; use the form ${example}`
    : `use the form ${example}, and ${ESCAPE_PASSWORD}`;
  return new BackendError(`Cannot parse ${addressOption(factory)}: ${advice}.`, 'denied', {
    code: 'BACKEND_URL_INVALID',
  });
}
