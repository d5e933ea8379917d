import type { ServerResponse } from 'node:http';
import type { ArgumentsHost } from '@nestjs/common';
import type { AbstractHttpAdapter } from '@nestjs/core';
import { isObject } from '../../common/reflection.js';

/**
 * The HTTP response as an exception filter gets it. After an error in a Fastify middleware, that is the raw response of
 * Node.js, which the adapter of Nest 10 and 11 accepts only in `reply`.
 */
export class HttpReply {
  private readonly response: unknown;

  constructor(
    private readonly adapter: AbstractHttpAdapter,
    host: ArgumentsHost,
  ) {
    this.response = host.switchToHttp().getResponse();
  }

  get hasStarted(): boolean {
    const { adapter, response } = this;
    return isRaw(response) ? response.headersSent : Boolean(adapter.isHeadersSent(response));
  }

  setHeader(name: string, value: string): void {
    if (isRaw(this.response)) this.response.setHeader(name, value);
    else this.adapter.setHeader(this.response, name, value);
  }

  send(body: { readonly statusCode: number }): void {
    this.adapter.reply(this.response, body, body.statusCode);
  }

  end(): void {
    if (isRaw(this.response)) this.response.end();
    else this.adapter.end(this.response);
  }
}

/** False for the handler of a library that names no context type, which Nest also calls `http`. */
export function hasResponse(host: ArgumentsHost): boolean {
  const response: unknown = host.switchToHttp().getResponse();
  return isRaw(response) || (isObject(response) && typeof Reflect.get(response, 'status') === 'function');
}

/** The responses of both Express and Fastify have `status`. */
function isRaw(response: unknown): response is ServerResponse {
  return isObject(response) && 'setHeader' in response && !('status' in response);
}
