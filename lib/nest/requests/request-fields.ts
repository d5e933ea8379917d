/** Resolves the placeholders of a lock interceptor's key on each transport. */
import type { ExecutionContext } from '@nestjs/common';
import type { Lookup, Placeholder } from '../../core/input/key-template.js';
import { resolverCallOf } from '../internals/graphql.js';

type Fields = Readonly<Record<string, unknown>>;

/** Never read from a GraphQL argument, so that a client cannot choose whose lock it takes. */
const IDENTITY_FIELDS: ReadonlySet<string> = new Set(['user', 'session', 'headers', 'cookies']);

/** Fields of every HTTP request. A GraphQL argument of such a name takes precedence. */
const PLATFORM_FIELDS: ReadonlySet<string> = new Set([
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

/** @param onArgumentName called for a placeholder that starts with the name of a GraphQL argument */
export function requestFields(
  context: ExecutionContext,
  onArgumentName: (placeholder: Placeholder, isRead: boolean) => void,
): Lookup {
  const kind = context.getType<string>();
  if (kind === 'graphql') return resolverFields(context, onArgumentName);
  if (kind === 'http') return ({ head }) => fieldOf(context.switchToHttp().getRequest(), head);
  const message = kind === 'ws' ? context.switchToWs() : context.switchToRpc();
  const client: unknown = 'getClient' in message ? message.getClient() : message.getContext();
  return ({ head }) => (head === 'data' ? message.getData<unknown>() : fieldsOf(client)[head]);
}

/** Earlier releases read a bare name from the arguments, so that remains the fallback. */
function resolverFields(
  execution: ExecutionContext,
  onArgumentName: (placeholder: Placeholder, isRead: boolean) => void,
): Lookup {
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
    onArgumentName(placeholder, isRead);
    return isRead ? args[head] : field;
  };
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
