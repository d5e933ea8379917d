/** What Nest leaves on handlers of HTTP requests, of messages, of WebSockets and of GraphQL. */
const HANDLER_KEYS: readonly string[] = ['path', 'microservices:pattern', 'message', 'graphql:resolver_type'];

/** Whether Nest calls a method to answer somebody. */
export function isHandlerMethod(method: unknown): boolean {
  return typeof method === 'function' && HANDLER_KEYS.some((key) => Reflect.hasMetadata(key, method));
}
