/** Detects payload content that JSON would drop or change. */
import { types } from 'node:util';
import { LockConfigurationError, quote, show } from '../errors/errors.js';
import { WarnOnce } from '../errors/warn-once.js';

const MAX_DEPTH = 100;
const MAX_LOSSES = 100;
const REMEDY = 'Convert it to strings, numbers, booleans, null, arrays and plain objects.';

/** A value that JSON drops or changes. Array indexes are omitted from its path, so that all elements share one. */
interface Loss {
  path: string;
  readonly kind: string;
}

/** Reports the content of messages and signals that does not survive JSON. */
export class PayloadChecker {
  private readonly warned = new WarnOnce();

  constructor(private readonly warn: (message: string) => void) {}

  /**
   * Warns once per subject and property.
   *
   * @param subject as in "a signal"
   * @param json the serialized `data`
   * @throws LockConfigurationError if the whole payload would be lost or, in strict mode, any part of it
   */
  check(subject: string, data: unknown, json: string, isStrict = false): void {
    const losses: Loss[] = [];
    findLosses(data, losses, 0);
    for (const { path, kind } of losses) {
      const problem = `In ${subject}, ${quote(`data${path}`)} is ${kind}, which JSON does not preserve`;
      if (isStrict || (path === '' && (json === '{}' || json === 'null')))
        throw new LockConfigurationError(`${problem}, so nothing was sent. ${REMEDY}`);
      if (this.warned.markIfNew(problem)) this.warn(`${problem}. ${REMEDY}`);
    }
  }
}

function findLosses(value: unknown, losses: Loss[], depth: number): void {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return;
  if (depth > MAX_DEPTH || losses.length >= MAX_LOSSES) return;
  const kind = lossyKind(value);
  if (kind !== undefined) return void losses.push({ path: '', kind });
  if (typeof value !== 'object' || hasToJson(value)) return;
  if (Array.isArray(value)) {
    const from = losses.length;
    for (const item of value) findLosses(item, losses, depth + 1);
    if (losses.length > from) prefixPaths(losses, from, '[]');
    return;
  }
  for (const key of Object.keys(value)) {
    const from = losses.length;
    const item = (value as Record<string, unknown>)[key];
    // an omitted property still reads as undefined
    if (item !== undefined) findLosses(item, losses, depth + 1);
    if (losses.length > from) prefixPaths(losses, from, `.${key}`);
  }
}

/** Paths are built on the way out, so that a valid payload allocates none. */
function prefixPaths(losses: readonly Loss[], from: number, segment: string): void {
  for (const loss of losses.slice(from)) loss.path = segment + loss.path;
}

function lossyKind(value: unknown): string | undefined {
  // serialization has already failed on a bigint, unless the application defined its toJSON
  if (Number.isFinite(value) || typeof value === 'bigint' || Array.isArray(value)) return undefined;
  if (typeof value !== 'object' || value === null) return show(value);
  const prototype = Reflect.getPrototypeOf(value);
  if (prototype === null || Reflect.getPrototypeOf(prototype) === null) return undefined;
  if (types.isDate(value)) return Number.isNaN(value.getTime()) ? 'an invalid Date' : undefined;
  if (ArrayBuffer.isView(value)) return className(value);
  if (hasToJson(value) || types.isBoxedPrimitive(value)) return undefined;
  if (Error.isError(value)) return 'an Error';
  const isContainer = types.isMap(value) || types.isSet(value) || types.isPromise(value);
  return isContainer || hidesContent(value, prototype) ? className(value) : undefined;
}

/** Distinguishes built-ins and classes with private fields from a DTO that is merely empty. */
function hidesContent(value: object, prototype: object): boolean {
  if (Object.keys(value).length > 0) return false;
  const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
  return Symbol.toStringTag in value || members.some((member) => 'get' in member);
}

function hasToJson(value: object): boolean {
  return typeof (value as { toJSON?: unknown }).toJSON === 'function';
}

function className(value: object): string {
  const name = value.constructor?.name || 'opaque object';
  return `${/^[aeio]/i.test(name) ? 'an' : 'a'} ${name}`;
}
