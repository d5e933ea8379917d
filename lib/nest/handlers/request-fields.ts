/** Resolves the placeholders of a lock interceptor's key on each transport. */
import type { ExecutionContext } from '@nestjs/common';
import { LockKeyError } from '../../common/errors/errors.js';
import type { Lookup, Placeholder } from '../../core/input/key-template.js';
import { resolverCallOf } from '../internals/graphql.js';

type Fields = Readonly<Record<string, unknown>>;

/** Never read from a GraphQL argument, so that a client cannot choose whose lock it takes. */
const IDENTITY_FIELDS: ReadonlySet<string> = new Set(['user', 'session', 'headers', 'cookies']);

/** Fields of every HTTP request. A GraphQL argument of such a name takes precedence. */
export const PLATFORM_FIELDS: ReadonlySet<string> = new Set([
  'body',
  'host',
  'hostname',
  'ip',
  'method',
  'params',
  'path',
  'port',
  'protocol',
  'query',
  'url',
]);

/** Route parameters are absent, because a route that lacks one is the application's mistake. */
const CLIENT_FIELDS: ReadonlySet<string> = new Set(['query', 'headers', 'cookies', 'signedCookies']);

const CLIENT_ID_PROBLEM =
  'reads the ID of the connection, so it does not exclude other clients. Write <data.id> for the ID in the message, or use a key function if the connection is intended.';

/** Reports a placeholder that may not read the intended value. `problem` continues a sentence about it. */
type Warn = (placeholder: Placeholder, problem: string) => void;

export interface RequestFields {
  readonly lookup: Lookup;
  /** The head under which a template finds the client's input. */
  readonly input: 'body' | 'args' | 'data';
}

/** @param handler its name in messages */
export function requestFields(context: ExecutionContext, handler: () => string, warn: Warn): RequestFields {
  const kind = context.getType<string>();
  if (kind === 'graphql') return { input: 'args', lookup: resolverFields(context, warn) };
  if (kind === 'http') return { input: 'body', lookup: httpFields(context, handler) };
  return { input: 'data', lookup: messageFields(context, warn) };
}

/**
 * Whether the client supplies the value of a placeholder.
 *
 * @param field the value of its head. Only a body is optional; without `cookies`, the application lacks their parser
 */
export function isClientInput({ head }: Placeholder, field: unknown, input: RequestFields['input']): boolean {
  return head === input || (input !== 'data' && field !== undefined && CLIENT_FIELDS.has(head));
}

/** A bare name that the request lacks reads the route parameter. The lookup throws if the two differ. */
function httpFields(context: ExecutionContext, handler: () => string): Lookup {
  return (placeholder) => {
    const { head, path } = placeholder;
    const request = fieldsOf(context.switchToHttp().getRequest());
    if (path.length > 0) return fieldOf(request, head);
    const parameter = fieldsOf(request['params'])[head];
    // Fastify and request loggers set a unique `id`, which would exclude nothing.
    if (head === 'id') return parameter;
    const field = fieldOf(request, head);
    if (areDifferent(field, parameter)) throw ambiguousNameError(placeholder, handler());
    return field ?? parameter;
  };
}

/** Compares the values as a key contains them, so a field that holds the parsed parameter is not different. */
function areDifferent(field: unknown, parameter: unknown): boolean {
  if (field === undefined || field === null || parameter === undefined || parameter === null) return false;
  const textOf = (value: { toString?: () => unknown }): unknown => value.toString?.();
  return textOf(field) !== textOf(parameter);
}

function ambiguousNameError({ head, text }: Placeholder, handler: string): LockKeyError {
  return new LockKeyError(
    `${text} in the key of ${handler} is ambiguous: request.${head} and the route parameter of that name have different values. Write <params.${head}> for the parameter, or use a key function if request.${head} is intended.`,
  );
}

function messageFields(context: ExecutionContext, warn: Warn): Lookup {
  const message = context.getType() === 'ws' ? context.switchToWs() : context.switchToRpc();
  const client = fieldsOf('getClient' in message ? message.getClient() : message.getContext());
  return (placeholder) => {
    const { head, text } = placeholder;
    if (head === 'data') return message.getData<unknown>();
    if (text === '<id>' && 'id' in client && 'id' in fieldsOf(message.getData()))
      warn(placeholder, CLIENT_ID_PROBLEM);
    return client[head];
  };
}

/** A bare name reads a field of the request or context, and otherwise the argument. */
function resolverFields(execution: ExecutionContext, warn: Warn): Lookup {
  const call = resolverCallOf(execution);
  const [args, context] = [fieldsOf(call.args), fieldsOf(call.context)];
  const serverField = (name: string): unknown => {
    if (name === 'parent') return call.parent;
    // Fastify and request loggers set a unique `id`, which would exclude nothing.
    if (name === 'id') return undefined;
    return fieldOf(context['req'], name) ?? fieldOf(context['request'], name) ?? context[name];
  };
  return (placeholder) => {
    const { head, path } = placeholder;
    if (head === 'data') return call.parent;
    if (head === 'args') return valueAt(args['args'], path) === undefined ? args : args['args'];
    const field = serverField(head);
    if (!Object.hasOwn(args, head)) return field;
    const isRead =
      !IDENTITY_FIELDS.has(head) && (PLATFORM_FIELDS.has(head) || valueAt(field, path) === undefined);
    warn(placeholder, argumentNameProblem(placeholder, isRead));
    return isRead ? args[head] : field;
  };
}

function argumentNameProblem({ text }: Placeholder, isRead: boolean): string {
  const source = isRead ? 'which the client chooses' : 'but reads the request';
  return `names a GraphQL argument, ${source}. To lock by the argument, write <args.${text.slice(1)}; otherwise rename the argument.`;
}

/** On Fastify, middleware sets its fields on the raw request. */
function fieldOf(request: unknown, name: string): unknown {
  const fields = fieldsOf(request);
  return fields[name] ?? fieldsOf(fields['raw'])[name];
}

function valueAt(start: unknown, path: readonly string[]): unknown {
  return path.reduce((value, segment) => fieldsOf(value)[segment], start) ?? undefined;
}

function fieldsOf(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? (value as Fields) : {};
}
