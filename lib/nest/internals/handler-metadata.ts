/** Recognizes HTTP, microservice, WebSocket and GraphQL handlers by Nest's private metadata keys. */
const HANDLER_KEYS: readonly string[] = ['path', 'microservices:pattern', 'message', 'graphql:resolver_type'];

export function isHandlerMethod(method: unknown): boolean {
  return typeof method === 'function' && HANDLER_KEYS.some((key) => Reflect.hasMetadata(key, method));
}

export function isSseHandler(method: object): boolean {
  return Reflect.getMetadata('__sse__', method) === true;
}
