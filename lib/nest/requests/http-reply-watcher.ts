/** Finds out whether an HTTP handler that did not throw has answered with an error. */
import type { ServerResponse } from 'node:http';
import { isGeneratorObject } from 'node:util/types';
import { watchCalls } from '../invocation/method-wrapper.js';
import { FIRST_ERROR_STATUS } from './handler-response.js';
import {
  unlessHandlerEndsNow,
  type ReplyFailure,
  type ReplyTerms,
  type ReplyWatcher,
} from './reply-watcher.js';

/** Create it before the handler starts. It wraps methods, because a response without a client emits no more events. */
export class HttpReplyWatcher implements ReplyWatcher {
  private isEnded: boolean;
  private isDestroyed = false;
  /** The status that other code has sent in place of the handler. */
  private foreignStatus: number | undefined;
  private onChange: (() => void) | undefined;

  /** @param isSentByHandler whether Nest leaves the response to the handler, which may then send it from a callback */
  constructor(
    private readonly response: ServerResponse,
    private readonly isSentByHandler: boolean,
    private readonly terms: ReplyTerms,
  ) {
    this.isEnded = response.writableEnded;
    if (this.isEnded && !isSentByHandler) this.foreignStatus = response.statusCode;
    const isHandlers = (): boolean => isSentByHandler || this.onChange !== undefined || terms.isInHandler();
    watchCalls(response, 'after', 'end', () => {
      const { statusCode } = response;
      if (!this.isEnded && !isHandlers()) unlessHandlerEndsNow(() => (this.foreignStatus = statusCode));
      this.isEnded = true;
      this.onChange?.();
    });
    watchCalls(response, 'after', 'destroy', () => {
      // The response of Fastify's `inject()` destroys itself inside `end()`.
      this.isDestroyed ||= !this.isEnded && !response.writableEnded && isHandlers();
      this.onChange?.();
    });
  }

  failure(result: unknown): ReturnType<ReplyWatcher['failure']> {
    // A generator runs only while Nest sends it.
    const isDue = (this.isSentByHandler || isGeneratorObject(result)) && !this.isEnded && !this.isDestroyed;
    return isDue ? this.failureAtEnd() : this.currentFailure;
  }

  private get currentFailure(): ReplyFailure | undefined {
    const { statusCode } = this.response;
    const isError = statusCode >= FIRST_ERROR_STATUS && statusCode !== this.foreignStatus;
    return isError || this.isDestroyed ? 'failed' : undefined;
  }

  private failureAtEnd(): Promise<ReplyFailure | undefined> {
    const { response } = this;
    return new Promise((resolve) => {
      let limit: { clear(): void } | undefined;
      const end = (failure: ReplyFailure | undefined): void => {
        limit?.clear();
        response.off('close', onClose);
        resolve(failure);
      };
      const onClose = (): void => {
        if (response.writableEnded) end(this.currentFailure);
        // A stream ends with its client. Other work continues, and still tries to respond.
        else if (response.headersSent || !this.isSentByHandler) end('failed');
        else limit = this.terms.startLimit(() => end('unanswered'));
      };
      this.onChange = () => end(this.currentFailure);
      if (isClosed(response)) onClose();
      else response.once('close', onClose);
    });
  }
}

/** The response of HTTP/2 has that state on its stream. */
function isClosed(response: ServerResponse & { readonly stream?: { readonly destroyed: boolean } }): boolean {
  return response.destroyed || response.stream?.destroyed === true;
}
