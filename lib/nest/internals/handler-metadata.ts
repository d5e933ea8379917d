/** Recognizes HTTP, microservice, WebSocket and GraphQL handlers by Nest's private metadata keys. */
const HANDLER_KEYS: readonly string[] = ['path', 'microservices:pattern', 'message', 'graphql:resolver_type'];
const RESPONSE_PARAMETER = 1;
const NEXT_PARAMETER = 2;

export function isHandlerMethod(method: unknown): boolean {
  return typeof method === 'function' && HANDLER_KEYS.some((key) => Reflect.hasMetadata(key, method));
}

export function isHttpRoute(method: unknown): boolean {
  return typeof method === 'function' && Reflect.hasMetadata('path', method);
}

/** Whether Nest sends the result of an HTTP route as it is, and not as events, a view or a redirect. */
export function sendsResultAsBody(method: object, type: object, property: string | symbol): boolean {
  const isConverted = ['__renderTemplate__', '__redirect__'].some((key) => Reflect.hasMetadata(key, method));
  return !isConverted && !isSseHandler(method) && !sendsOwnResponse(type, property);
}

export function isSseHandler(method: object): boolean {
  return Reflect.getMetadata('__sse__', method) === true;
}

/** Whether the method has `@MessagePattern` or `@GrpcMethod`. */
export function isMessageHandler(method: object): boolean {
  return Reflect.getMetadata('microservices:handler_type', method) === 1;
}

/** Whether the method has `@EventPattern`. */
export function isEventHandler(method: object): boolean {
  return Reflect.getMetadata('microservices:handler_type', method) === 2;
}

/** The position of the `@Res()` parameter of a method. */
export function responseParameterOf(type: object, property: string | symbol): number | undefined {
  return parameterOf(RESPONSE_PARAMETER, type, property);
}

/** Whether Nest leaves the response to an HTTP handler: it takes `@Res()` or `@Next()`, without passthrough. */
export function sendsOwnResponse(type: object, property: string | symbol): boolean {
  if (Reflect.getMetadata('__responsePassthrough__', type, property) === true) return false;
  return (responseParameterOf(type, property) ?? parameterOf(NEXT_PARAMETER, type, property)) !== undefined;
}

/** Nest keys parameters by `kind:index`. */
function parameterOf(kind: number, type: object, property: string | symbol): number | undefined {
  const parameters = (Reflect.getMetadata('__routeArguments__', type, property) ?? {}) as object;
  const key = Object.keys(parameters).find((one) => one.startsWith(`${kind}:`));
  return key === undefined ? undefined : Number(key.split(':')[1]);
}
