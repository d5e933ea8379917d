/** Sends console responses on Express and Fastify. */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { setImmediate } from '../../common/async/native-scheduling.js';
import type { Reply } from '../http/replies.js';

interface FastifyReply {
  readonly raw: ServerResponse;
  readonly sent: boolean;
  getHeaders(): OutgoingHttpHeaders;
  hijack(): void;
  code(status: number): this;
  headers(headers: OutgoingHttpHeaders): this;
  send(body: unknown): PromiseLike<void>;
}

/** Express extends Node's response; Fastify wraps it. */
export type PlatformResponse = ServerResponse | FastifyReply;

export function rawResponse(response: PlatformResponse): ServerResponse {
  return 'hijack' in response ? response.raw : response;
}

/**
 * Calls `write` one event-loop turn after the route handler returns, so that interceptors can still set headers.
 * The reply is not the handler's result, which interceptors would wrap or cache.
 */
export async function sendAfterInterceptors(
  response: PlatformResponse,
  reply: Reply,
  write: (reply: Reply) => void,
): Promise<void> {
  if ('hijack' in response) {
    if (response.sent) return;
    // Fastify writes cookies and sessions in onSend hooks, which a hijacked reply skips
    if (reply.setsCookies) return response.code(reply.status).headers(reply.headers).send(reply.body);
    response.hijack();
  }
  ignoreLateHeaders(rawResponse(response));
  setImmediate(() => write({ ...reply, headers: { ...response.getHeaders(), ...reply.headers } }));
}

/** An asynchronous interceptor may resume after the headers were sent. Node would throw into the application. */
function ignoreLateHeaders(response: ServerResponse): void {
  for (const name of ['setHeader', 'setHeaders', 'appendHeader', 'removeHeader']) {
    const original: unknown = Reflect.get(response, name);
    if (typeof original === 'function')
      Reflect.set(response, name, (...args: unknown[]): unknown =>
        response.headersSent ? response : (original.apply(response, args) as unknown),
      );
  }
}
