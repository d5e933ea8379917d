/** Lets a holder that awaits its Fastify reply end when the client leaves. */
import type { ServerResponse } from 'node:http';
import { enclosingRequestScopes } from '../../core/boundaries/request-scope.js';
import { currentScope } from '../../core/context/context.js';
import { watchCalls } from '../methods/method-wrapper.js';
import { isClosed, onClose } from './handler-response.js';

interface FastifyReply {
  readonly raw: ServerResponse;
  hijack(): unknown;
  then: (this: FastifyReply, onSent: () => void, onError?: (error: Error) => void) => void;
}

/**
 * Since Fastify 5.12.9, `return reply.send()` never settles if the client leaves before the end, so its locks would be
 * held forever. A holder therefore continues as if the client had left just after the last byte. Code without a lock is
 * not affected.
 */
export function settleOnDisconnect(response: unknown): void {
  if (!isFastifyReply(response)) return;
  const { raw, then } = response;
  /** Each waiting caller, with the test of whether it still holds a lock. */
  const waiting = new Map<() => void, () => boolean>();
  // `headersSent` stays false if the client has left before.
  let hasBegun = false;

  const resume = (): void => {
    if (!waiting.values().some((isHolder) => isHolder())) return;
    // This sets `reply.sent`, which code that has refused the request may check before it goes on.
    response.hijack();
    for (const settle of waiting.keys()) settle();
  };
  const check = (): void => {
    // Until the reply has begun, a callback or a hook may still be working on it. The delay lets Fastify report an error.
    if (waiting.size > 0 && (hasBegun || raw.headersSent) && isClosed(raw)) setImmediate(resume);
  };
  const begin = (): void => {
    hasBegun = true;
    check();
  };

  watchCalls(raw, 'after', 'writeHead', begin);
  raw.once('pipe', begin);
  // V8 allocates a function that is assigned to a property as long-lived, which would keep every reply until a major GC.
  const settlingThen: FastifyReply['then'] = function (onSent, onError) {
    const isHolder = holderCheck();
    if (!isHolder()) return then.call(this, onSent, onError);
    const settle = (): void => void (waiting.delete(settle) && onSent());
    waiting.set(settle, isHolder);
    then.call(this, settle, onError && ((error) => void (waiting.delete(settle) && onError(error))));
    if (isClosed(raw)) check();
    else if (waiting.has(settle)) onClose(raw, check);
  };
  response.then = settlingThen;
}

/** Returns a function that tells, from any async context, whether the present caller or its request holds a lock. */
function holderCheck(): () => boolean {
  if (currentScope()) return () => true;
  const requests = enclosingRequestScopes();
  return () => requests.some(({ holdsLocks }) => holdsLocks);
}

function isFastifyReply(response: unknown): response is FastifyReply {
  const reply = response as Partial<FastifyReply> | undefined;
  return typeof reply?.then === 'function' && typeof reply.hijack === 'function';
}
