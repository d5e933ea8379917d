/** Parses and fills key templates such as `seat:<id>`. */
import { LockConfigurationError, LockKeyError, show } from '../../common/errors/errors.js';

/** One `<head.path>` of a template. */
export interface Placeholder {
  /** As it is written in the template, with its angle brackets. */
  readonly text: string;
  /** An argument's name, or its position in digits. */
  readonly head: string;
  readonly path: readonly string[];
}

/** Resolves the head of a placeholder for one call. */
export type Lookup = (placeholder: Placeholder) => unknown;

const NAME = /^[\p{ID_Start}$_][\p{ID_Continue}$-]*$/u;
const POSITION = /^(?:0|[1-9]\d{0,2})$/;
/** These lead to a value's class or prototype instead of its data. */
const FORBIDDEN_SEGMENTS: ReadonlySet<string> = new Set(['__proto__', 'constructor', 'prototype']);
/** Percent-encoded in all values but the last, whatever the separators are. */
const ALWAYS_ESCAPED = ['%', ':', '/'];

/**
 * A key with placeholders: `seat:<seatId>`, `order:<order.id>:<0>`. Parsed at class definition, so that an invalid
 * template fails when the application loads.
 *
 * The last value is inserted verbatim, so `seat:<id>` equals `'seat:' + id`. In earlier values, `%`, `:`, `/` and all
 * punctuation between placeholders are percent-encoded, so one template never maps different values to one key.
 * Different templates can collide (`seat:<id>`, `seat:<row>:<number>`), which causes waiting but never violates mutual
 * exclusion.
 */
export class KeyTemplate {
  readonly placeholders: readonly Placeholder[];
  /** The fixed parts, one more than there are placeholders. */
  private readonly literals: readonly string[];
  private readonly escaped: ReadonlySet<string>;

  /**
   * @param site the decorated method, for messages: `Seats.sell`
   * @throws LockConfigurationError if the template is invalid
   */
  constructor(
    readonly text: string,
    private readonly site: string,
  ) {
    const { literals, placeholders } = parse(text, site);
    this.literals = literals;
    this.placeholders = placeholders;
    const between = literals.slice(1, -1);
    for (const separator of between) assertSeparator(separator, text, site);
    this.escaped = new Set([
      ...ALWAYS_ESCAPED,
      ...between
        .join('')
        .replace(/[A-Za-z0-9]/g, '')
        .split(''),
    ]);
  }

  /**
   * The key for the values of one call.
   *
   * @param input the head to suggest for a bare name that has no value, such as `body`
   * @throws LockKeyError when the value that was looked up last cannot be part of a key
   */
  fill(lookup: Lookup, input?: string): string {
    let key = this.literals[0] ?? '';
    const last = this.placeholders.length - 1;
    for (const [index, placeholder] of this.placeholders.entries()) {
      const { text, head, path } = placeholder;
      const start = lookup(placeholder);
      if (start === undefined && path.length === 0 && input !== undefined && head !== input)
        throw this.keyError(
          placeholder,
          `${text} is undefined. If the client sends it, write <${input}.${head}>`,
        );
      const value = this.stringify(placeholder, this.follow(placeholder, start));
      key += (index === last ? value : this.escape(value)) + (this.literals[index + 1] ?? '');
    }
    return key;
  }

  private follow(placeholder: Placeholder, start: unknown): unknown {
    let value = start;
    let reached = placeholder.head;
    for (const segment of placeholder.path) {
      if (typeof value !== 'object' || value === null) {
        throw this.keyError(placeholder, `${reached} is ${show(value)}, which has no ${show(segment)}`);
      }
      const fields = value as Record<string, unknown>;
      // Node.js stores the names of HTTP headers in lower case
      value = reached.endsWith('headers')
        ? (fields[segment] ?? fields[segment.toLowerCase()])
        : fields[segment];
      reached += `.${segment}`;
    }
    return value;
  }

  private stringify(placeholder: Placeholder, value: unknown): string {
    if (typeof value === 'string' && value !== '') return value;
    if (typeof value === 'bigint' || typeof value === 'boolean') return String(value);
    if (typeof value === 'number' && Number.isFinite(value)) return String(value);
    if (typeof value === 'object' && value !== null) return this.stringifyObject(placeholder, value);
    const shown = value === '' ? 'an empty string' : show(value);
    throw this.keyError(placeholder, `${placeholder.text} is ${shown}`);
  }

  /** MongoDB ObjectIds are the only objects known to have a stable string form. */
  private stringifyObject(placeholder: Placeholder, value: object): string {
    const hex = (value as { toHexString?(): unknown }).toHexString?.();
    if (typeof hex === 'string') return this.stringify(placeholder, hex);
    const { name } = value.constructor ?? Object;
    const hint =
      Array.isArray(value) || name === 'Object'
        ? ''
        : ` (a ${name}; select one of its properties with a path or a key function)`;
    throw this.keyError(placeholder, `${placeholder.text} is ${show(value)}${hint}`);
  }

  private escape(value: string): string {
    let text = '';
    for (let index = 0; index < value.length; index++) {
      const unit = value.charAt(index);
      text += this.escaped.has(unit) ? encode(unit) : unit;
    }
    return text;
  }

  private keyError(placeholder: Placeholder, what: string): LockKeyError {
    return new LockKeyError(
      `${this.site} has no key for "${this.text}": ${what}. A ${placeholder.text} must be a non-empty string, a finite number, a bigint or a boolean. Nothing has run.`,
      { key: this.text },
    );
  }
}

function encode(unit: string): string {
  const code = unit.charCodeAt(0);
  const hex = code.toString(16).toUpperCase();
  return code < 0x80 ? `%${hex.padStart(2, '0')}` : `%u${hex.padStart(4, '0')}`;
}

function parse(text: string, site: string): { literals: string[]; placeholders: Placeholder[] } {
  if (text === '') {
    throw new LockConfigurationError(
      `${site} has an empty key; name the resource to lock, such as 'order:<id>'.`,
    );
  }
  if (text.includes('${')) {
    throw new LockConfigurationError(
      `The key "${text}" of ${site} has a "\${", so it would be one key for all values; a placeholder is written <name>, as in 'order:<id>'.`,
    );
  }
  const literals: string[] = [];
  const placeholders: Placeholder[] = [];
  let rest = text;
  for (let match = /<([^<>]*)>/.exec(rest); match; match = /<([^<>]*)>/.exec(rest)) {
    literals.push(rest.slice(0, match.index));
    placeholders.push(placeholderOf(match[1] ?? '', text, site));
    rest = rest.slice(match.index + match[0].length);
  }
  literals.push(rest);
  if (literals.some((literal) => /[<>]/.test(literal))) {
    throw new LockConfigurationError(
      `The key "${text}" of ${site} has an unmatched "<" or ">"; they enclose placeholders, as in 'order:<id>'.`,
    );
  }
  return { literals, placeholders };
}

function placeholderOf(inside: string, text: string, site: string): Placeholder {
  const [head = '', ...path] = inside.split('.');
  const wrong = path.find((segment) => FORBIDDEN_SEGMENTS.has(segment));
  if (wrong !== undefined || FORBIDDEN_SEGMENTS.has(head)) {
    throw new LockConfigurationError(
      `<${inside}> in the key "${text}" of ${site} goes through ${wrong ?? head}, which belongs to the class and not to the value; name a property of the value.`,
    );
  }
  if ((NAME.test(head) || POSITION.test(head)) && path.every((segment) => /^[^\s]+$/.test(segment))) {
    return { text: `<${inside}>`, head, path };
  }
  throw new LockConfigurationError(
    `<${inside}> in the key "${text}" of ${site} is not a valid placeholder; write <name>, <name.path>, <0> or <0.path>.`,
  );
}

/** `<a><b>` would map ('x', 'yz') and ('xy', 'z') to one key, as would a separator that is not escaped in values. */
function assertSeparator(separator: string, text: string, site: string): void {
  if (/[^A-Za-z0-9%]/.test(separator)) return;
  const what = separator === '' ? 'nothing' : `only "${separator}"`;
  throw new LockConfigurationError(
    `The key "${text}" of ${site} has ${what} between two placeholders, so different values could produce the same key; separate them with punctuation, as in '<a>:<b>'.`,
  );
}
