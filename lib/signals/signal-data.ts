import { types } from 'node:util';
import { LockConfigurationError, errorMessage, quote, show } from '../common/errors.js';

/** A signal is a notice; what is larger belongs where others can fetch it. */
const LARGEST_BYTES = 65_536;

/**
 * The data of a signal as JSON.
 *
 * @throws LockConfigurationError for what would arrive as something else, or is too large
 */
export function dataText(name: string, data: unknown): string {
  const refuse = (why: string): never => {
    throw new LockConfigurationError(`The data of the signal ${quote(name)} cannot be sent: ${why}.`);
  };
  const check = function (this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
    const wrong = faultOf(value, key === '' || Array.isArray(this)) ?? kindOf(this[key]);
    if (wrong === undefined) return value;
    return refuse(
      `${key === '' ? 'it' : quote(key)} is ${wrong}; use only strings, numbers, booleans, null, arrays and plain objects`,
    );
  };
  let text: string;
  try {
    text = JSON.stringify(data, check);
  } catch (error) {
    if (error instanceof LockConfigurationError) throw error;
    return refuse(errorMessage(error).split('\n')[0] ?? '');
  }
  const bytes = Buffer.byteLength(text);
  if (bytes <= LARGEST_BYTES) return text;
  return refuse(
    `it is ${bytes} bytes of JSON, over the limit of ${LARGEST_BYTES}; store it elsewhere and send a reference`,
  );
}

/** What JSON would leave out, or turn into something else, without a word. */
function faultOf(value: unknown, isNeeded: boolean): string | undefined {
  if (value === undefined) return isNeeded ? 'undefined' : undefined;
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : show(value);
  if (typeof value === 'function' || typeof value === 'symbol' || typeof value === 'bigint')
    return show(value);
  return undefined;
}

/** Of objects whose content is not in their properties, or is written in a way that nobody reads back. */
function kindOf(given: unknown): string | undefined {
  // nearly all are, and each of the questions below is a call into the engine
  if (typeof given !== 'object' || given === null || isPlain(given)) return undefined;
  if (types.isDate(given)) return Number.isNaN(given.getTime()) ? 'an invalid Date' : undefined;
  if (types.isNativeError(given) && !('toJSON' in given)) return 'an Error';
  const isOpaque = OPAQUE.some((is) => is(given)) || ArrayBuffer.isView(given);
  return isOpaque ? `a ${given.constructor.name}` : undefined;
}

function isPlain(given: object): boolean {
  return Array.isArray(given) || Object.getPrototypeOf(given) === Object.prototype;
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
