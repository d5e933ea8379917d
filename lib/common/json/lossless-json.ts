/** Refuses a payload whose content JSON would drop or change. */
import { JsonSurvey, type Loss } from './json-survey.js';
import { LockConfigurationError, errorMessage, quote } from '../errors/errors.js';

/**
 * @param refusal the start of the error message
 * @throws LockConfigurationError if JSON would not preserve the payload, or it is too large
 */
export function losslessJson(data: unknown, maxBytes: number, refusal: string): string {
  try {
    const { isOversized, loss, value } = new JsonSurvey(data, maxBytes);
    if (!isOversized) {
      if (loss) throw lossError(loss, refusal);
      const text = JSON.stringify(value);
      if (Buffer.byteLength(text) <= maxBytes) return text;
    }
  } catch (error) {
    if (error instanceof LockConfigurationError) throw error;
    throw new LockConfigurationError(`${refusal}: ${errorMessage(error).split('\n')[0] ?? ''}.`);
  }
  throw new LockConfigurationError(
    `${refusal}: it is over the limit of ${maxBytes} bytes of JSON; store it elsewhere and send a reference.`,
  );
}

/** @param refusal the start of the error message */
export function lossError({ path, kind }: Loss, refusal: string): LockConfigurationError {
  return new LockConfigurationError(
    `${refusal}: ${quote(`data${path}`)} is ${kind}, which JSON does not preserve. Convert it to strings, numbers, booleans, null, arrays and plain objects.`,
  );
}
