/** Finds out whether an HTTP handler that did not throw has answered with an error. */
import type { ServerResponse } from 'node:http';
import { isGeneratorObject } from 'node:util/types';
import { watchCalls } from '../methods/method-wrapper.js';
import { FIRST_ERROR_STATUS, isClosed, isCutOff, onClose } from './handler-response.js';
import { unlessHandlerEndsNow, type ReplyTerms, type ReplyWatcher } from './reply-watcher.js';

/**
 * An error is a status of 400 or more, or a response that the handler destroys. A reply that has begun and loses its
 * client keeps the status with which it began.
 *
 * Create it before the handler starts. It wraps methods, because a response without a client emits no more events.
 */
export class HttpReplyWatcher implements ReplyWatcher {
  private state: 'open' | 'ended' | 'destroyed' | 'cut-off' = 'open';
  /** Set when the reply begins. */
  private firstStatus: number | undefined;
  /** The status that other code has sent in place of the handler. */
  private foreignStatus: number | undefined;
  /** Set while the verdict is awaited. */
  private onChange: (() => void) | undefined;

  /** @param isSentByHandler whether Nest leaves the response to the handler, which may then send it from a callback */
  constructor(
    private readonly response: ServerResponse,
    private readonly isSentByHandler: boolean,
    private readonly terms: ReplyTerms,
  ) {
    if (response.writableEnded) this.state = 'ended';
    if (response.writableEnded && !isSentByHandler) this.foreignStatus = response.statusCode;
    const isHandlers = (): boolean => isSentByHandler || this.onChange !== undefined || terms.isInHandler();
    const begin = (): void => {
      this.firstStatus ??= response.statusCode;
      this.update('open');
    };
    for (const name of ['writeHead', 'write', 'sendFile']) watchCalls(response, 'after', name, begin);
    response.once('pipe', begin);
    onClose(response, () => this.update('open'));
    watchCalls(response, 'before', 'destroy', () =>
      this.update(isHandlers() && !isCutOff(response) ? 'destroyed' : 'ended'),
    );
    watchCalls(response, 'before', 'end', () => {
      const { statusCode } = response;
      if (this.state === 'open' && !isHandlers())
        unlessHandlerEndsNow(() => (this.foreignStatus = statusCode));
      this.update('ended');
    });
  }

  failure(result: unknown): ReturnType<ReplyWatcher['failure']> {
    const { response, isSentByHandler } = this;
    // A generator runs only while Nest sends it.
    if (this.state !== 'open' || !(isSentByHandler || isGeneratorObject(result))) return this.verdict;
    return new Promise((resolve) => {
      let limit: { clear(): void } | undefined;
      this.onChange = (): void => {
        const end = (): void => resolve(this.verdict);
        if (this.state !== 'open') {
          limit?.clear();
          end();
        } else if (isClosed(response)) {
          // Work in a callback continues without its client, and may still answer with an error.
          if (isSentByHandler) limit ??= this.terms.startLimit(end);
          else end();
        }
      };
      this.onChange();
    });
  }

  private get verdict(): 'failed' | undefined {
    const status = (this.state === 'cut-off' && this.firstStatus) || this.response.statusCode;
    const isError = status >= FIRST_ERROR_STATUS && status !== this.foreignStatus;
    return isError || this.state === 'destroyed' ? 'failed' : undefined;
  }

  private update(state: HttpReplyWatcher['state']): void {
    if (this.state !== 'open') return;
    this.state = this.firstStatus !== undefined && isClosed(this.response) ? 'cut-off' : state;
    this.onChange?.();
  }
}
