/** Finds valid key templates that give all calls one key, or no call any. Each result is a warning. */
import { flawOf } from '../core/input/key-flaws.js';
import { KeyTemplate, type Placeholder } from '../core/input/key-template.js';
import { PLATFORM_FIELDS } from '../nest/handlers/request-fields.js';
import { keyParamsOf } from './key-param.decorator.js';
import { keyedParametersOf } from './method-key.js';
import { sourceNamesOf } from './renamed-parameters.js';

/** The parameters in the path of one HTTP handler. */
export interface RouteParameters {
  readonly handler: string;
  readonly names: readonly string[];
}

/** A name in the syntax of a router, a shell, Spring or a template engine: `:id`, `$id`, `#id`, `[id]`, `{params.id}`. */
const FOREIGN_PLACEHOLDER = /(?:(?<![\w>]):|[$#%]|[[({]+)(([A-Za-z_]\w*)(?:\.\w+)*)[\])}%]*/g;
const ID_NAME = /^id$|[a-z](?:Id|ID)$|_id$/;
const REQUEST_PARTS: readonly string[] = ['params', 'query', 'body', 'headers', 'user', 'data', 'args'];
/** Heads that no HTTP request has, with the one that was meant. */
const MISTAKEN_HEADS: ReadonlyMap<string, string> = new Map([
  ['param', 'params.'],
  ['header', 'headers.'],
  ['request', ''],
  ['req', ''],
]);
/** The declared types whose values can be part of a key. `Object` stands for any union or interface. */
const KEY_TYPES: ReadonlySet<unknown> = new Set([String, Number, BigInt, Boolean, Object, undefined]);

/** Checks one template of a decorated method against its parameters. */
export function methodKeyMistakes(
  text: string,
  prototype: object,
  property: string | symbol,
  site: string,
): string[] {
  const declared = keyedParametersOf(prototype, property);
  const marked = keyParamsOf(prototype, property);
  const names = sourceNamesOf(declared, text);
  const { properties = [] } = declared ?? {};
  const known = [...names, ...properties.flat(), ...marked.keys()];
  const types = (Reflect.getMetadata('design:paramtypes', prototype, property) ?? []) as readonly unknown[];
  const { placeholders } = new KeyTemplate(text, site);
  const subject = `the key "${text}" of ${site}`;
  const mistakes = literalMistakes(text, subject, (name) => known.includes(name));
  if (mistakes.length === 0 && placeholders.length === 0) {
    const bare = text.split(/\W+/).find((word) => ID_NAME.test(word) && known.includes(word));
    if (bare !== undefined) mistakes.push(literalTextWarning(bare, subject, bare));
  }
  for (const { head, path, text: placeholder } of placeholders) {
    const type = types[/^\d/.test(head) ? Number(head) : (marked.get(head) ?? names.indexOf(head))];
    if (path.length > 0 || KEY_TYPES.has(type) || typeof type !== 'function') continue;
    // a bundler may emit a function in place of a type that it cannot resolve
    if (!type.prototype || 'toHexString' in type.prototype) continue;
    mistakes.push(
      `${placeholder} in ${subject} is declared as ${type.name}, which cannot be part of a key, so every call will fail; select a property, such as <${head}.id>, or use a key function.`,
    );
  }
  return mistakes;
}

/** Checks one template of an interceptor against the routes that it is declared on. */
export function requestKeyMistakes(text: string, routes: readonly RouteParameters[]): string[] {
  const subject = `the key "${text}" of an interceptor`;
  const isParameter = (name: string): boolean => routes.some(({ names }) => names.includes(name));
  const mistakes = literalMistakes(
    text,
    subject,
    (name) => REQUEST_PARTS.includes(name) || isParameter(name),
    (name) => (name.includes('.') ? name : `params.${name}`),
  );
  for (const placeholder of new KeyTemplate(text, subject).placeholders)
    for (const route of routes) {
      const remedy = remedyFor(placeholder, route);
      if (remedy === undefined) continue;
      mistakes.push(
        `${placeholder.text} in ${subject} does not match the requests of ${route.handler}; ${remedy}.`,
      );
    }
  return mistakes;
}

function remedyFor({ head, path }: Placeholder, { names }: RouteParameters): string | undefined {
  const [first] = path;
  // every request has a field of this name, which makes it ambiguous
  if (first === undefined)
    return names.includes(head) && PLATFORM_FIELDS.has(head) ? `write <params.${head}>` : undefined;
  const meant = MISTAKEN_HEADS.get(head);
  if (meant !== undefined && (meant !== '' || REQUEST_PARTS.includes(first)))
    return `write <${meant}${path.join('.')}>`;
  if (head !== 'params' || names.includes(first)) return undefined;
  return `its route has ${names.length === 0 ? 'no parameters' : `only :${names.join(', :')}`}`;
}

/** Checks the text outside the placeholders. */
function literalMistakes(
  text: string,
  subject: string,
  isKnown: (name: string) => boolean,
  placeholderFor = (name: string): string => name,
): string[] {
  const literal = text.replace(/<[^<>]*>/g, '<>');
  const foreign = [...literal.matchAll(FOREIGN_PLACEHOLDER)].find(([, , head = '']) => isKnown(head));
  if (foreign) return [literalTextWarning(foreign[0], subject, placeholderFor(foreign[1] ?? ''))];
  const flaw = flawOf(literal);
  if (flaw?.kind !== 'placeholder') return [];
  return [literalTextWarning(flaw.text, subject, placeholderFor(flaw.text.replace(/[^\w.]/g, '')))];
}

function literalTextWarning(literal: string, subject: string, name: string): string {
  return `${literal} in ${subject} is literal text, so calls with different values share one key; a placeholder is written <${name}>.`;
}
