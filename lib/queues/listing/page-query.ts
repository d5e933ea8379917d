/** Validates the paging options of the methods that list messages. */
import { readOptions } from '../../common/input/option-checks.js';
import { optionNames } from '../../common/input/option-names.js';
import { LockConfigurationError, show } from '../../common/errors/errors.js';
import { checkCount, MAX_RESPONSE_BYTES } from '../input/queue-settings.js';

const OPTIONS = optionNames<Parameters<typeof pageQueryOf>[1]>({ limit: true, cursor: true });
const DEFAULT_LIMIT = 20;
const MAX_LIMIT = 100;

/**
 * @param decode returns undefined for an invalid cursor
 * @throws LockConfigurationError if an option is invalid
 */
export function pageQueryOf<Cursor>(
  method: string,
  options: { readonly limit?: number; readonly cursor?: string | undefined },
  decode: (cursor: string) => Cursor | undefined,
): { readonly limit: number; readonly maxBytes: number; readonly after?: Cursor } {
  options = readOptions(`option of ${method}`, options, OPTIONS);
  const { limit = DEFAULT_LIMIT, cursor } = options;
  const query = { limit: checkCount('limit', limit, MAX_LIMIT), maxBytes: MAX_RESPONSE_BYTES };
  if (cursor === undefined) return query;
  const after = typeof cursor === 'string' ? decode(cursor) : undefined;
  if (after !== undefined) return { ...query, after };
  throw new LockConfigurationError(`cursor is ${show(cursor)}; expected the cursor of the previous page.`);
}
