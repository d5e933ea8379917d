/** Lets a handler that awaits its Fastify reply end when the client leaves. */
import type { ServerResponse } from 'node:http';
import { isClosed, onClose } from './handler-response.js';

type Then = (this: ThenableReply, onSent: () => void, onError?: (error: Error) => void) => void;

interface ThenableReply {
  readonly raw: ServerResponse;
  then: Then;
}

/**
 * Since Fastify 5.12.9, `return reply.send()` never settles if the client leaves before the end, so the handler would
 * hold its locks forever. Call this after the guards: hooks and guards rely on that to stop a request that they refuse.
 */
export function settleOnDisconnect(response: unknown): void {
  const reply = response as Partial<ThenableReply> | undefined;
  if (typeof reply?.then === 'function' && reply.raw) reply.then = thenOrClosed;
}

const thenOrClosed: Then = function (onSent, onError) {
  let isSettled = false;
  const once =
    <Args extends unknown[]>(callback: (...args: Args) => void) =>
    (...args: Args): void => {
      if (isSettled) return;
      isSettled = true;
      callback(...args);
    };
  (Object.getPrototypeOf(this) as ThenableReply).then.call(this, once(onSent), onError && once(onError));
  if (isSettled) return;
  // Fastify comes first, because it may have an error to report.
  const settleLater = (): void => void setImmediate(once(onSent));
  if (isClosed(this.raw)) settleLater();
  else onClose(this.raw, settleLater);
};
