/** Computes the keys of an interceptor from a request. */
import type { ExecutionContext } from '@nestjs/common';
import { LockConfigurationError, LockKeyError, show } from '../../common/errors/errors.js';
import type { Keys } from '../../common/input/key.js';
import { KeyTemplate, type Placeholder } from '../../core/input/key-template.js';
import { propertyOf } from '../../nest/discovery/method-property.js';
import { markInvalidInput } from '../../nest/handlers/invalid-input.js';
import { isClientInput, requestFields } from '../../nest/handlers/request-fields.js';
import { checkKeys } from '../method-key.js';

/** A request's key: one or more templates over the request, or a function of the execution context. */
export type RequestKey = string | readonly string[] | ((context: ExecutionContext) => Keys);

/** Logs each distinct message once. */
type Warn = (message: string) => void;

/** @throws LockConfigurationError if the key is invalid */
export function requestKeys(key: RequestKey, site: string): (context: ExecutionContext, warn: Warn) => Keys {
  if (typeof key === 'function') return (context) => checkKeys(key(context), handlerName(context));
  const texts: readonly unknown[] = Array.isArray(key) ? key : [key];
  if (texts.length === 0) {
    throw new LockConfigurationError(`${site} has an empty list of keys; name at least one.`);
  }
  const templates = texts.map((text) => {
    if (typeof text === 'string') return new KeyTemplate(text, site);
    throw new LockConfigurationError(
      `The key of ${site} is ${show(text)}; expected a string such as 'order:<params.id>', a list of them, or a function of the ExecutionContext.`,
    );
  });
  return (context, warn) => fill(templates, context, warn);
}

function fill(templates: readonly KeyTemplate[], context: ExecutionContext, warn: Warn): Keys {
  const handler = (): string => handlerName(context);
  const { lookup, input } = requestFields(context, handler, ({ text }, problem) =>
    warn(`${text} in the key of ${handler()} ${problem}`),
  );
  // `current` stays undefined if the lookup itself throws, which is never the client's fault.
  let current: Placeholder | undefined;
  const read = (placeholder: Placeholder): unknown => {
    current = undefined;
    const value = lookup(placeholder);
    current = placeholder;
    return value;
  };
  try {
    return templates.map((template) => template.fill(read, input));
  } catch (error) {
    // The pipes that would have refused the request run only after the interceptors.
    if (error instanceof LockKeyError && current && isClientInput(current, lookup(current), input)) {
      markInvalidInput(error);
      warn(
        `${handler()} refused a request without a valid ${current.text}. If valid requests are refused too, correct that placeholder of the key, or use a key function for an optional value.`,
      );
    }
    throw error;
  }
}

export function handlerName(context: ExecutionContext): string {
  const type = context.getClass();
  return `${type.name}.${propertyOf(type.prototype as object, context.getHandler())}`;
}
