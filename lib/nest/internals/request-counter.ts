/** Recognizes the `id` with which Fastify and pino-http number the requests of one process. */

interface Request {
  readonly headers?: Readonly<Record<string, unknown>>;
  /** Fastify's instance. */
  readonly server?: { readonly initialConfig?: { readonly requestIdHeader?: unknown } };
  readonly log?: { bindings?(): { readonly req?: { readonly id?: unknown }; readonly reqId?: unknown } };
  /** Set by pino-http. */
  readonly allLogs?: unknown;
  readonly raw?: Request;
}

/** A 31-bit integer in base 36. */
const FASTIFY_COUNTER = /^req-[\da-z]{1,6}$/;

/** False for an ID that the application has chosen. */
export function isRequestCounter(id: unknown, request: Request): boolean {
  return typeof id === 'number' ? isPinoCounter(id, request.raw ?? request) : isFastifyCounter(id, request);
}

function isFastifyCounter(id: unknown, { server, headers }: Request): boolean {
  if (!server?.initialConfig || typeof id !== 'string' || !FASTIFY_COUNTER.test(id)) return false;
  const header = server.initialConfig.requestIdHeader;
  return typeof header !== 'string' || headers?.[header] !== id;
}

/** The logger keeps the ID that pino-http has assigned, unless a serializer omits it. */
function isPinoCounter(id: number, { log, allLogs }: Request): boolean {
  const bindings = log?.bindings?.();
  const logged = bindings?.req?.id ?? bindings?.reqId;
  return logged === undefined ? Array.isArray(allLogs) : logged === id;
}
