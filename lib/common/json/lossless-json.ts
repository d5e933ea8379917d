/** Refuses a payload whose content JSON would drop or change. */
import { types } from 'node:util';
import { binaryLengthOf } from './binary-length.js';
import { LockConfigurationError, errorMessage, quote, show } from '../errors/errors.js';

/** A deeper payload is probably circular, which `JSON.stringify` reports. */
const MAX_DEPTH = 1_000;
const TOO_DEEP = Symbol('too deep');

/** A value that JSON drops or changes. */
interface Loss {
  readonly path: string;
  readonly kind: string;
}

/**
 * @param refusal the start of the error message
 * @throws LockConfigurationError if JSON would not preserve the payload, or it is too large
 */
export function losslessJson(data: unknown, maxBytes: number, refusal: string): string {
  const refuse = (why: string): never => {
    throw new LockConfigurationError(`${refusal}: ${why}.`);
  };
  let text: string;
  try {
    if (binaryLengthOf(data) > maxBytes)
      refuse(
        `its binary data is over the limit of ${maxBytes} bytes; store it elsewhere and send a reference`,
      );
    assertLossless(data, refusal);
    text = JSON.stringify(data);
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

/**
 * An object with `toJSON` is judged by the result of that method.
 *
 * @param refusal the start of the error message
 * @param acceptsParts whether to accept the loss of anything but the whole payload
 * @throws LockConfigurationError if JSON would not preserve the payload
 */
export function assertLossless(data: unknown, refusal: string, acceptsParts = false): void {
  const loss = findLoss(data, '', 0);
  if (loss === undefined || loss === TOO_DEEP || (acceptsParts && loss.path !== '')) return;
  throw new LockConfigurationError(
    `${refusal}: ${quote(`data${loss.path}`)} is ${loss.kind}, which JSON does not preserve. Convert it to strings, numbers, booleans, null, arrays and plain objects.`,
  );
}

/** @param key the name of a property, the index of an element, or '' for the whole payload */
function findLoss(given: unknown, key: string | number, depth: number): Loss | typeof TOO_DEEP | undefined {
  if (typeof given === 'string' || typeof given === 'boolean' || Number.isFinite(given)) return undefined;
  if (depth > MAX_DEPTH) return TOO_DEEP;
  if (types.isDate(given))
    return Number.isNaN(given.getTime()) ? { path: '', kind: 'an invalid Date' } : undefined;
  // The JSON of a Buffer is an object of another type, with a number for each byte.
  const value = ArrayBuffer.isView(given) ? given : jsonValueOf(given, key);
  // an omitted property still reads as undefined
  if (value === undefined && depth > 0 && typeof key === 'string') return undefined;
  const kind = lossyKind(value);
  if (kind !== undefined) return { path: '', kind };
  if (typeof value !== 'object' || value === null) return undefined;
  for (const inner of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const loss = findLoss(Reflect.get(value, inner), inner, depth + 1);
    if (loss === TOO_DEEP) return loss;
    // Paths are built on the way out, so that a valid payload allocates none.
    if (loss) return { ...loss, path: (typeof inner === 'number' ? `[${inner}]` : `.${inner}`) + loss.path };
  }
  return undefined;
}

/** An application may also define `toJSON` for bigints. */
function jsonValueOf(value: unknown, key: string | number): unknown {
  const toJSON = (value as { toJSON?: unknown } | null | undefined)?.toJSON;
  return typeof toJSON === 'function' ? toJSON.call(value, String(key)) : value;
}

function lossyKind(value: unknown): string | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value)) return undefined;
  if (value === null || Array.isArray(value)) return undefined;
  if (typeof value !== 'object') return show(value);
  const prototype = Reflect.getPrototypeOf(value);
  if (prototype === null || Reflect.getPrototypeOf(prototype) === null) return undefined;
  if (types.isBoxedPrimitive(value)) return undefined;
  if (Error.isError(value)) return 'an Error';
  const isOpaque = OPAQUE.some((is) => is(value)) || hidesContent(value, prototype);
  return isOpaque ? className(value) : undefined;
}

/** A Date gets here only as the result of `toJSON`, which JSON does not convert again. */
const OPAQUE = [
  types.isDate,
  types.isMap,
  types.isSet,
  types.isPromise,
  types.isRegExp,
  types.isArrayBufferView,
];

/** Distinguishes built-ins and classes with private fields from a DTO that is merely empty. */
function hidesContent(value: object, prototype: object): boolean {
  if (Object.keys(value).length > 0) return false;
  const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
  return Symbol.toStringTag in value || members.some((member) => 'get' in member);
}

function className(value: object): string {
  const name = value.constructor?.name || 'opaque object';
  return `${/^[aeio]/i.test(name) ? 'an' : 'a'} ${name}`;
}
