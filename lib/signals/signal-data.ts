/** Validates and serializes signal payloads. */
import { quote } from '../common/errors/errors.js';
import { losslessJson } from '../common/json/lossless-json.js';

const MAX_BYTES = 65_536;

/** @throws LockConfigurationError if JSON would not preserve the payload, or it is too large */
export function serializePayload(name: string, data: unknown): string {
  return losslessJson(data, MAX_BYTES, `The data of the signal ${quote(name)} cannot be sent`);
}
