/** The HTTP response of a handler. */
import { EventEmitter } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { Writable } from 'node:stream';
import { HttpException } from '@nestjs/common';
import { detached } from '../../core/context/scope-storage.js';
import { responseParameterOf, sendsOwnResponse } from '../internals/handler-metadata.js';
import type { HandlerCall } from './handler-call.js';

export const FIRST_ERROR_STATUS = 400;

/** The response of Node.js, which Fastify wraps; undefined on other transports. */
export function rawResponseOf({ type, args }: HandlerCall): ServerResponse | undefined {
  if (type !== 'http') return undefined;
  const reply = args[1] as (ServerResponse & { raw?: ServerResponse }) | undefined;
  const response = reply?.raw ?? reply;
  return typeof response?.once === 'function' ? response : undefined;
}

/** Whether nothing more can be sent. The socket knows first, and HTTP/2 has that state on its stream. */
export function isClosed(response: ServerResponse & { readonly stream?: { destroyed: boolean } }): boolean {
  return response.destroyed || (response.stream ?? response.socket)?.destroyed === true;
}

/** Whether more can be sent. */
export function isOpen(response: ServerResponse | undefined): response is ServerResponse {
  return response !== undefined && !response.writableEnded && !isClosed(response);
}

/** Whether the response has closed before its end. */
export function hasClientLeft(response: ServerResponse | undefined): boolean {
  return response !== undefined && isClosed(response) && !response.writableEnded;
}

/** Whether the response waits for its client to read. */
export function isFull(response: (ServerResponse & { readonly stream?: Writable }) | undefined): boolean {
  return (response?.stream ?? response)?.writableNeedDrain === true;
}

/**
 * Listens without using up the application's limit of listeners, above which Node warns of a leak. One `pipeline()`
 * into the response nearly reaches that limit.
 */
export function onClose(response: ServerResponse, listener: () => void): void {
  // Zero means no limit, and a test may pass a mock.
  const limit = response instanceof EventEmitter ? response.getMaxListeners() : 0;
  if (limit > 0) response.setMaxListeners(limit + 1);
  response.once('close', listener);
}

/** The members that a response of Express and a reply of Fastify have in common. */
interface PlatformResponse {
  readonly statusCode: number;
  readonly headersSent?: boolean;
  readonly sent?: boolean;
  send(): unknown;
}

/** A handler that takes the response may fail without throwing and, unless it passes the response through, Nest never answers for it. */
export class HandlerResponse {
  private constructor(
    private readonly response: PlatformResponse,
    private readonly isPassthrough: boolean,
  ) {}

  /** @param prototype the one that declares the method */
  static ofMethod(
    prototype: object,
    property: string | symbol,
    args: readonly unknown[],
  ): HandlerResponse | undefined {
    const type = prototype.constructor;
    const index = responseParameterOf(type, property);
    return index === undefined
      ? undefined
      : HandlerResponse.of(args[index], !sendsOwnResponse(type, property));
  }

  static ofCall({ type, args, prototype, property }: HandlerCall): HandlerResponse | undefined {
    if (type !== 'http') return undefined;
    return HandlerResponse.of(args[1], !sendsOwnResponse(prototype.constructor, property));
  }

  /** GraphQL's `@Context()` has the same metadata as `@Res()`, and a test may pass a mock. */
  private static of(value: unknown, isPassthrough: boolean): HandlerResponse | undefined {
    const { statusCode, send } = (value ?? {}) as Partial<Record<keyof PlatformResponse, unknown>>;
    if (typeof statusCode !== 'number' || typeof send !== 'function') return undefined;
    return new HandlerResponse(value as PlatformResponse, isPassthrough);
  }

  /** Whether the handler has set an error status. With passthrough, one that is already sent is that of a timeout. */
  get hasFailed(): boolean {
    return this.response.statusCode >= FIRST_ERROR_STATUS && !(this.isPassthrough && this.isSent);
  }

  /** Whether the client would wait forever if the handler did not run. */
  get awaitsHandler(): boolean {
    return !this.isPassthrough && !this.isSent;
  }

  /** Answers for a skipped handler as Nest does for a result of undefined: with the route's status and no body. */
  sendEmpty(): void {
    if (this.awaitsHandler) this.response.send();
  }

  private get isSent(): boolean {
    return this.response.headersSent === true || this.response.sent === true;
  }
}

const cutOffResponses = new WeakSet<ServerResponse>();

/**
 * Fails a reply that has begun, so that its client does not take it for complete. It does so on behalf of a guard,
 * which is no failure of the handler.
 */
export function cutOff(response: ServerResponse, reason: Error): void {
  if (!response.headersSent || !isOpen(response)) return;
  cutOffResponses.add(response);
  const { req, socket } = response;
  detached(() => {
    // On HTTP/1.0, a closed connection is the regular end of a body. Only plain TCP can be reset instead.
    if (req.httpVersion === '1.0' && socket?.remotePort && !('encrypted' in socket)) socket.resetAndDestroy();
    // Without an error, HTTP/2 sends the code NO_ERROR.
    response.destroy('stream' in response ? reason : undefined);
  });
}

export function isCutOff(response: ServerResponse): boolean {
  return cutOffResponses.has(response);
}

/** The conventional status for "client closed request". Nest does not log an HttpException as a server error. */
const CLIENT_CLOSED = 499;

/** Aborts when the HTTP client disconnects before the response is complete; undefined for other transports. */
export function disconnectSignal(call: HandlerCall): AbortSignal | undefined {
  const response = rawResponseOf(call);
  if (!response) return undefined;
  const controller = new AbortController();
  const abort = (): void => {
    if (!response.writableEnded)
      controller.abort(new HttpException('The client disconnected while waiting for a lock.', CLIENT_CLOSED));
  };
  if (isClosed(response)) abort();
  else onClose(response, abort);
  return controller.signal;
}
