import { LockConfigurationError, LockKeyError, show } from '../common/errors.js';
import { KeyTemplate, type Placeholder } from '../core/key-template.js';
import type { Keys } from '../common/key.js';
import { classNameOf } from '../nest/discovery/class-name.js';
import { keyParamsOf } from './key-param.decorator.js';
import { originalOf, type Method } from '../nest/invocation/method-wrapper.js';
import { parametersOf, type Parameters } from './parameter-names.js';

/** The placeholder for the name of the instance's class. */
const OF_CLASS = '<class>';

/** A call's key: one or more templates, or a function of the arguments with the instance as `this`. */
export type KeySource<A extends readonly unknown[] = readonly never[], T = object> =
  string | readonly string[] | ((this: T, ...args: A) => Keys);

/** Makes the keys of one call from its arguments and its instance. */
export type KeyMaker = (args: readonly unknown[], self: object) => Keys;

/** The value of a placeholder at one call. */
type Pick = (args: readonly unknown[], self: object) => unknown;

/**
 * Prepares the keys of a method, once, at its definition.
 *
 * @throws LockConfigurationError when a template is wrong, or names no parameter
 */
export function methodKeys(
  source: KeySource,
  method: Method,
  target: object,
  property: string | symbol,
  site: string,
): KeyMaker {
  if (typeof source === 'function') {
    return (args, self) => Reflect.apply(source, self, args) as Keys;
  }
  const texts = typeof source === 'string' ? [source] : source;
  if (!Array.isArray(texts) || texts.length === 0 || texts.some((text) => typeof text !== 'string')) {
    throw new LockConfigurationError(
      `The key of the lock on ${site} is ${show(source)}; expected a string such as 'order:<id>', a list of them, or a function of the arguments.`,
    );
  }
  const marked = keyParamsOf(target, property);
  const signatures = signaturesOf(method, target, property);
  const pickFor = picks(signatures, marked, site);
  const templates = (texts as readonly string[]).map((text) => {
    refuseBraces(text, signatures, marked, site);
    const template = new KeyTemplate(text, site);
    const picked = new Map(template.placeholders.map((placeholder) => [placeholder, pickFor(placeholder)]));
    return (args: readonly unknown[], self: object) =>
      template.fill((placeholder) => picked.get(placeholder)?.(args, self));
  });
  const [only] = templates;
  return typeof source === 'string' && only
    ? only
    : (args, self) => templates.map((fill) => fill(args, self));
}

/**
 * What is known of the parameters: by the method that the decorators below have left, and by the one that the class was
 * written with, which it has until all decorators are through. One that takes whatever comes only passes it on.
 */
function signaturesOf(method: Method, target: object, property: string | symbol): readonly Parameters[] {
  const written: unknown = Object.getOwnPropertyDescriptor(target, property)?.value;
  const methods = new Set(
    [method, typeof written === 'function' ? (written as Method) : method].map(originalOf),
  );
  const found = [...methods].map(parametersOf).filter((parameters) => parameters !== null);
  return found[0]?.isOpen ? found.reverse() : found;
}

/** As other libraries write placeholders; here all calls would have the one key. */
function refuseBraces(
  text: string,
  signatures: readonly Parameters[],
  marked: ReadonlyMap<string, number>,
  site: string,
): void {
  for (const [braces, inside = '', head = ''] of text.matchAll(/\{((\w+)(?:\.[\w.]+)?)\}/g)) {
    const isNamed = signatures.some(({ names }) => names.includes(head) || Number(head) < names.length);
    if (!isNamed && !marked.has(head)) continue;
    throw new LockConfigurationError(
      `${braces} in the key "${text}" of the lock on ${site} is literal text, so all calls would share one key; a placeholder is written <${inside}>.`,
    );
  }
}

/**
 * By `@KeyParam`, else by position, else by the parameter's own name. `...rest` is the list of all from there on. No
 * parameter can have the name `this` or `class`.
 */
function picks(
  signatures: readonly Parameters[],
  marked: ReadonlyMap<string, number>,
  site: string,
): (placeholder: Placeholder) => Pick {
  return ({ head, path, text }) => {
    if (/^\d+$/.test(head)) return pickPosition(Number(head), text, signatures, site);
    const owner = signatures.find(({ names }) => names.includes(head));
    const index = marked.get(head) ?? owner?.names.indexOf(head);
    if (index === undefined && head === 'this' && path.length > 0) return (_args, self) => self;
    if (index === undefined && text === OF_CLASS) return (_args, self) => classNameOf(self);
    if (index === undefined) throw noParameter(text, head, site, signatures, marked);
    const { rest } = owner ?? signatures[0] ?? {};
    if (index !== rest) return argument(index, text, signatures, site);
    if (path.length === 0) throw wholeList(text, head, index, site);
    return (args) => args.slice(index);
  };
}

function pickPosition(index: number, text: string, signatures: readonly Parameters[], site: string): Pick {
  const [known] = signatures;
  const isThere = signatures.some(({ names, rest }) => rest !== undefined || index < names.length);
  if (!known || known.isOpen || isThere) return argument(index, text, signatures, site);
  throw new LockConfigurationError(
    `${text} in the key of the lock on ${site} is beyond its parameters (there are ${known.names.length}); the first one is <0>.`,
  );
}

/** Or what its parameter is by default, which the method alone sees; as far as the source says it. */
function argument(index: number, text: string, signatures: readonly Parameters[], site: string): Pick {
  const usual = signatures.map(({ defaults }) => defaults[index]).find((value) => value !== undefined);
  if (usual === undefined) return (args) => args[index];
  return (args) => {
    if (args[index] !== undefined) return args[index];
    if (usual !== null) return usual;
    throw new LockKeyError(
      `${site} has no key: ${text} was omitted, and its default value is not a string, number or boolean literal. Pass the argument, or use a key function. Nothing has run.`,
    );
  };
}

function wholeList(text: string, head: string, index: number, site: string): LockConfigurationError {
  return new LockConfigurationError(
    `${text} in the key of the lock on ${site} is the rest parameter ...${head}; select one element, such as <${head}.0>. If a decorator below @Locked wraps the method, so that its parameters cannot be seen, write the position: <${index}>.`,
  );
}

function unnamedOwner(text: string, owner: number, site: string): LockConfigurationError {
  return new LockConfigurationError(
    `${text} in the key of the lock on ${site} is a property of a destructured parameter; write the position of the parameter before it: ${text.replace('<', `<${owner}.`)}.`,
  );
}

function noParameter(
  text: string,
  head: string,
  site: string,
  signatures: readonly Parameters[],
  marked: ReadonlyMap<string, number>,
): LockConfigurationError {
  const owner = signatures[0]?.properties.findIndex((properties) => properties.includes(head)) ?? -1;
  if (owner >= 0) return unnamedOwner(text, owner, site);
  const names = [...(signatures[0]?.names ?? []), ...marked.keys()];
  const known = names.filter((name) => name !== undefined).join(', ') || 'none';
  return new LockConfigurationError(
    `${text} in the key of the lock on ${site} names no parameter (there are: ${known}). Correct the name; if a minifier renames parameters, mark the parameter with @KeyParam('${head}') or write its position, like <0>.`,
  );
}

/** A key in one of the classes that have the method; undefined when it is the same in all. */
export function keyOfClass(
  subject: string,
  target: object,
  property: string | symbol,
): ((prototype: object) => string) | undefined {
  if (!subject.includes(OF_CLASS) || keyParamsOf(target, property).has('class')) return undefined;
  return (prototype) => subject.replaceAll(OF_CLASS, String(classNameOf(prototype)));
}

/** The keys of one call, checked to be keys whatever a user's function made of them. */
export function keysOf(make: KeyMaker, args: readonly unknown[], self: object, site: string): Keys {
  const keys: unknown = make(args, self);
  if (typeof keys === 'string' || Array.isArray(keys)) return keys as Keys;
  throw new LockKeyError(
    `The key function of ${site} returned ${show(keys)}; it must return a string or an array of strings. Nothing has run.`,
  );
}
