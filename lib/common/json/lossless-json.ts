/** Serializes a payload that must survive JSON unchanged. */
import { types } from 'node:util';
import { binaryLengthOf } from './binary-length.js';
import { LockConfigurationError, errorMessage, quote, show } from '../errors/errors.js';

/**
 * @param refusal the start of the error message
 * @throws LockConfigurationError if JSON would not preserve the payload, or it is too large
 */
export function losslessJson(data: unknown, maxBytes: number, refusal: string): string {
  const refuse = (why: string): never => {
    throw new LockConfigurationError(`${refusal}: ${why}.`);
  };
  const check = function (this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
    const problem =
      describeLossyValue(value, key === '' || Array.isArray(this)) ?? describeLossyObject(this[key]);
    if (problem === undefined) return value;
    return refuse(
      `${key === '' ? 'it' : quote(key)} is ${problem}; use only strings, numbers, booleans, null, arrays and plain objects`,
    );
  };
  let text: string;
  try {
    if (binaryLengthOf(data) > maxBytes)
      refuse(
        `its binary data is over the limit of ${maxBytes} bytes; store it elsewhere and send a reference`,
      );
    text = JSON.stringify(data, check);
  } catch (error) {
    if (error instanceof LockConfigurationError) throw error;
    return refuse(errorMessage(error).split('\n')[0] ?? '');
  }
  const bytes = Buffer.byteLength(text);
  if (bytes <= maxBytes) return text;
  return refuse(
    `it is ${bytes} bytes of JSON, over the limit of ${maxBytes}; store it elsewhere and send a reference`,
  );
}

/** Describes a value that JSON would silently drop or change. */
function describeLossyValue(value: unknown, isNeeded: boolean): string | undefined {
  if (value === undefined) return isNeeded ? 'undefined' : undefined;
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : show(value);
  if (typeof value === 'function' || typeof value === 'symbol' || typeof value === 'bigint')
    return show(value);
  return undefined;
}

/** Describes an object whose content does not survive a JSON round trip. */
function describeLossyObject(value: unknown): string | undefined {
  // fast path: each check below is a native call
  if (typeof value !== 'object' || value === null || isPlain(value)) return undefined;
  if (types.isDate(value)) return Number.isNaN(value.getTime()) ? 'an invalid Date' : undefined;
  if (Error.isError(value) && !('toJSON' in value)) return 'an Error';
  const isOpaque = OPAQUE.some((is) => is(value)) || ArrayBuffer.isView(value);
  return isOpaque ? `a ${value.constructor.name}` : undefined;
}

function isPlain(value: object): boolean {
  return Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
}

const OPAQUE = [
  types.isMap,
  types.isSet,
  types.isWeakMap,
  types.isWeakSet,
  types.isPromise,
  types.isRegExp,
  types.isAnyArrayBuffer,
];
