import { abridge } from './abridge.js';
import { show } from './errors.js';
import { maskPasswords } from './redact.js';

const MAX_MESSAGE_LENGTH = 500;
const MAX_STACK_LENGTH = 1_500;
/** Far more than a statement with its reason, but an error may also quote a whole response body. */
const MAX_LOGGED_LENGTH = 16_000;
const MAX_ERRORS = 5;
const PARAMETERS = '\nparams: ';

/** The description of a thrown value. */
export interface ErrorDescription {
  /** The message, followed by those of its causes and aggregated errors. Never empty. */
  readonly error: string;
  /** The stack traces of the error and its causes. */
  readonly stack?: string;
}

/** The description for the log. */
export function describeError(thrown: unknown): ErrorDescription {
  return describe(thrown, MAX_LOGGED_LENGTH, MAX_LOGGED_LENGTH);
}

/** The description of limited size that job records and dead letters store. */
export function describeForStorage(thrown: unknown): ErrorDescription {
  return describe(thrown, MAX_MESSAGE_LENGTH, MAX_STACK_LENGTH);
}

export function abridgeForStorage(message: string): string {
  return abridge(maskPasswords(message), MAX_MESSAGE_LENGTH);
}

/** Removes the passwords of URLs and the values of a statement from the text of an error. */
export function withoutSecrets(text: string): string {
  return maskPasswords(withoutParameters(text));
}

/** For a copy of Drizzle's message without its error. Nothing shows where the values end, so all the rest is removed. */
function withoutParameters(text: string): string {
  const queryAt = text.indexOf('Failed query: ');
  const parametersAt = queryAt < 0 ? -1 : text.indexOf(PARAMETERS, queryAt);
  return parametersAt < 0 ? text : `${text.slice(0, parametersAt)} (parameters and any later text omitted)`;
}

/** Keeps the beginning, which in a stack trace has the innermost frames. */
export function truncate(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}… (${text.length} characters)` : text;
}

/** Reads only messages, codes and stacks: other properties, such as request headers, may hold secrets. */
function describe(thrown: unknown, maxLength: number, maxStackLength: number): ErrorDescription {
  try {
    const chain = chainOf(thrown);
    const redact = redactorOf(chain);
    const messages = chain
      .map((one) => redact(messageOf(one)))
      .reduce((text, next) => (text.includes(next) ? text : `${text}: ${next}`));
    const stack = chain.map((one) => truncate(stackOf(one, redact), maxStackLength)).join('\nCaused by: ');
    return {
      error: abridge(messages, maxLength),
      ...(chain.some((one) => textAt(one, 'stack')) && { stack }),
    };
  } catch {
    return { error: 'The handler threw a value whose properties cannot be read.' };
  }
}

function chainOf(thrown: unknown): unknown[] {
  const chain = new Set([thrown]);
  for (const one of chain) {
    const { cause, errors } = Object(one) as { cause?: unknown; errors?: unknown };
    for (const inner of [cause, ...(Array.isArray(errors) ? (errors as unknown[]) : [])])
      if (inner !== undefined && inner !== null && chain.size < MAX_ERRORS) chain.add(inner);
  }
  return [...chain];
}

function messageOf(value: unknown): string {
  return textAt(value, 'message') ?? textAt(value, 'code') ?? textAt(value, 'name') ?? show(value);
}

/** A long message must not push the frames out. */
function stackOf(value: unknown, redact: (message: string) => string): string {
  const message = messageOf(value);
  const stack = (textAt(value, 'stack') ?? message).replace(message, () =>
    abridgeForStorage(redact(message)),
  );
  // The stack has another message if it was copied from an error, or if `message` has been changed since.
  const framesAt = stack.search(/\n {4}at |$/);
  return redact(stack.slice(0, framesAt)) + maskPasswords(stack.slice(framesAt));
}

/** Returns a function that removes the secrets from a message of the chain, which knows its statements' values. */
function redactorOf(chain: readonly unknown[]): (message: string) => string {
  // longest first, because one list may be the beginning of another
  const lists = chain.flatMap(parametersOf).toSorted((one, other) => other.length - one.length);
  return (message) => withoutSecrets(lists.reduce((rest, list) => rest.replaceAll(list, ''), message));
}

/** The text with which Drizzle appends a statement's values to its message. Wrappers repeat it. */
function parametersOf(value: unknown): string[] {
  const { params } = Object(value) as { params?: unknown };
  const isPrinted = Array.isArray(params) && messageOf(value).includes(PARAMETERS);
  return isPrinted ? [PARAMETERS + String(params)] : [];
}

function textAt(value: unknown, property: string): string | undefined {
  const text: unknown = Reflect.get(Object(value) as object, property);
  return typeof text === 'string' && text !== '' ? text : undefined;
}
