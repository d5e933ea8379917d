/** Examines a payload before it is serialized: whether its JSON is too long, and what JSON would drop or change. */
import { types } from 'node:util';
import { show } from '../errors/errors.js';

/** Deeper parts are not examined, because they would overflow the stack. */
const MAX_DEPTH = 1_000;
/** The prototype of copies, which lets them have a property named `__proto__`. With none, V8 would make them slow. */
const EMPTY = Object.create(null) as object;
const { isRawJSON } = JSON as JSON & { isRawJSON(this: void, value: unknown): boolean };

/** A value that JSON drops or changes. */
export interface Loss {
  /** Empty for the whole payload. */
  readonly path: string;
  readonly kind: string;
}

/**
 * Entities that share a relation are small in memory but huge as JSON, and a Buffer needs many times its size. The survey
 * therefore ends at the limit, which `JSON.stringify` cannot do. It also ends at a cycle, which `JSON.stringify` reports.
 *
 * An object with `toJSON` is judged by the result of that method.
 */
export class JsonSurvey {
  /** What to serialize: a copy of what the survey saw, because a `toJSON` may not be safe to call twice. */
  readonly value: unknown;
  /** The first one in the payload. */
  loss: Loss | undefined;
  private isCircular = false;
  private readonly ancestors: object[] = [];
  /** The keys that lead to the value that is being examined. */
  private readonly keys: (string | number)[] = [];

  /**
   * @param room the number of characters that the JSON may have
   * @throws the error of a getter or `toJSON`
   */
  constructor(
    data: unknown,
    private room: number,
  ) {
    this.value = this.visit(data, '');
  }

  /** Escapes and the digits of numbers are not counted, so the JSON of a payload that passes must still be measured. */
  get isOversized(): boolean {
    return this.room < 0;
  }

  /**
   * @param key the name of a property, the index of an element, or '' for the whole payload
   * @returns what to serialize in its place
   */
  private visit(given: unknown, key: string | number): unknown {
    const isProperty = typeof key === 'string' && this.ancestors.length > 0;
    const label = isProperty ? key.length + '"":'.length : 0;
    if (typeof given === 'string') return this.count(label + given.length + '""'.length, given);
    if (given === null || typeof given === 'boolean' || Number.isFinite(given))
      return this.count(label + 1, given);
    // the checks below would cost more than serializing the payload
    if (isPlain(given)) return this.visitContent(given, key, label);
    if (types.isDate(given)) {
      if (Number.isNaN(given.getTime())) this.noteLoss('an invalid Date', key);
      return this.count(label + 1, given);
    }
    // The JSON of a Buffer is an object of another type, with a number for each byte.
    const value = ArrayBuffer.isView(given) ? given : jsonValueOf(given, key);
    // an omitted property still reads as undefined
    if (value === undefined && isProperty) return value;
    if (!this.loss) this.noteLoss(lossyKind(value), key);
    if (typeof value === 'string') return this.count(label + value.length, value);
    if (typeof value === 'function') return undefined;
    if (typeof value !== 'object' || value === null) return value;
    if (ArrayBuffer.isView(value)) {
      this.count(label + binaryLengthOf(value), value);
      return value === given || this.isOversized ? value : { ...value };
    }
    if (!isPlain(value) && (types.isBoxedPrimitive(value) || isRawJSON(value))) return value;
    return this.visitContent(value, key, label);
  }

  private visitContent(value: object, key: string | number, label: number): object {
    const { ancestors, keys } = this;
    const names = Array.isArray(value) ? undefined : Object.keys(value);
    const { length } = names ?? (value as unknown[]);
    // a bracket, and a comma or bracket after each element
    this.count(label + 1 + (names ? 0 : length), value);
    this.isCircular = ancestors.includes(value);
    if (ancestors.length >= MAX_DEPTH || this.isOversized || this.isCircular) return value;
    const copy = (names ? Object.create(EMPTY) : []) as Record<string | number, unknown>;
    ancestors.push(value);
    keys.push(key);
    for (let at = 0; at < length && !this.isOversized && !this.isCircular; at++) {
      const inner = names?.[at] ?? at;
      copy[inner] = this.visit((value as typeof copy)[inner], inner);
    }
    ancestors.pop();
    keys.pop();
    return copy;
  }

  private count<Value>(characters: number, value: Value): Value {
    this.room -= characters;
    return value;
  }

  private noteLoss(kind: string | undefined, key: string | number): void {
    if (kind === undefined) return;
    const steps = [...this.keys, key]
      .slice(1)
      .map((one) => (typeof one === 'number' ? `[${one}]` : `.${one}`));
    this.loss ??= { path: steps.join(''), kind };
  }
}

function isPlain(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || (value as { toJSON?: unknown }).toJSON) return false;
  return Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype;
}

function hasToJson(value: unknown): value is { toJSON(key: string): unknown } {
  return typeof (value as { toJSON?: unknown } | null | undefined)?.toJSON === 'function';
}

/** Each element takes at least a character, unless the view has JSON of its own. */
function binaryLengthOf(view: ArrayBufferView & { readonly length?: number }): number {
  const isOrdinary = !hasToJson(view) || view.toJSON === (Buffer.prototype as Buffer).toJSON;
  return isOrdinary ? (view.length ?? 0) : 0;
}

/** An application may also define `toJSON` for bigints. */
function jsonValueOf(value: unknown, key: string | number): unknown {
  return hasToJson(value) ? value.toJSON(String(key)) : value;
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
