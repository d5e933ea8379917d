/** Recognizes keys and names that lack the value which should distinguish them. */

/** The text of a missing value, as in `order:undefined`, or a last separator with nothing behind it. */
const MISSING_VALUE =
  /undefined|\[object \w+\]|Invalid Date|(?<![A-Za-z\d])(?:null|NaN)(?![A-Za-z\d])|(?<!:):$/;
/** `<id>`, `${id}`, `/:id` or `{id}`. Braces count only around the name of an id: Redis hash tags have them too. */
const PLACEHOLDER =
  /<[A-Za-z_$][\w$-]*(?:\.[\w$-]+)*>|<\d(?:\.[\w$-]+)*>|\$\{[^{}]{1,100}\}|(?<=^|[/.]):[A-Za-z_]\w*|\{\{[\w. ]+\}\}|\{(?:id|[\w.]{1,100}(?:Id|ID|[._]id))\}/;
/** Matches every flawed key and few others. */
const SUSPECT = /undefined|null|NaN|Invalid|[<{[]|[/.]:|^:|:$/;
/** Bounds the cost for callers that use whole documents as keys. */
const MAX_LENGTH = 500;

export interface KeyFlaw {
  readonly kind: 'missing value' | 'placeholder';
  /** The part of the key that shows it. */
  readonly text: string;
}

/** False for nearly all sound keys. Cheap enough for every acquisition. */
export function mayBeFlawed(key: string): boolean {
  return key.length <= MAX_LENGTH && SUSPECT.test(key);
}

export function flawOf(key: string): KeyFlaw | undefined {
  if (!mayBeFlawed(key)) return undefined;
  const [missing] = MISSING_VALUE.exec(key) ?? [];
  if (missing !== undefined) return { kind: 'missing value', text: missing };
  const [placeholder] = PLACEHOLDER.exec(key) ?? [];
  return placeholder === undefined ? undefined : { kind: 'placeholder', text: placeholder };
}

/** States the cause and the remedy, as the end of a sentence about the key. */
export function describeFlaw({ kind, text }: KeyFlaw): string {
  if (kind === 'placeholder')
    return `contains ${text} as literal text, so all values share it. Insert the value itself; a placeholder, written like <id>, works only in decorators and interceptors.`;
  const what = text === ':' ? 'ends with a colon' : `contains ${text}`;
  return `${what}, so a value is probably missing, and all calls that lack it share this one. Check the value that it is built from.`;
}
