import { show } from './errors.js';

const MAX_MESSAGE_LENGTH = 500;
const MAX_STACK_LENGTH = 1_500;
const MAX_ERRORS = 5;

/** The description of a thrown value, as stored in job records and dead letters. */
export interface ErrorDescription {
  /** The message, followed by those of its causes and aggregated errors. Never empty. */
  readonly error: string;
  /** The stack traces of the error and its causes. */
  readonly stack?: string;
}

/** Reads only messages, codes and stacks: other properties, such as request headers, may hold secrets. */
export function describeError(thrown: unknown): ErrorDescription {
  try {
    const chain = chainOf(thrown);
    const error = chain
      .map(messageOf)
      .reduce((text, next) => (text.includes(next) ? text : `${text}: ${next}`));
    const stack = chain.map(stackOf).join('\nCaused by: ');
    return { error: truncate(error), ...(chain.some((one) => textAt(one, 'stack')) && { stack }) };
  } catch {
    return { error: 'The handler threw a value whose properties cannot be read.' };
  }
}

export function truncate(text: string, length = MAX_MESSAGE_LENGTH): string {
  return text.length > length ? `${text.slice(0, length)}… (${text.length} characters)` : text;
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
function stackOf(value: unknown): string {
  const message = messageOf(value);
  const stack = (textAt(value, 'stack') ?? message).replace(message, () => truncate(message));
  return truncate(stack, MAX_STACK_LENGTH);
}

function textAt(value: unknown, property: string): string | undefined {
  const text: unknown = Reflect.get(Object(value) as object, property);
  return typeof text === 'string' && text !== '' ? text : undefined;
}
