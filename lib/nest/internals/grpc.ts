/** The private members of a call of `@grpc/grpc-js`, and of the request stream that Nest makes of it. */
import { setImmediate } from '../../common/async/native-scheduling.js';
import { fieldOf } from '../../common/reflection.js';

/** A link in the chain from a call, through the server's interceptors, to the method's definition. */
interface CallLink {
  readonly call?: CallLink;
  readonly nextCall?: CallLink;
  readonly handler?: { readonly type?: unknown };
}

/**
 * Nest passes each message to the current subscribers, and keeps a copy until `drainBuffer` replays it.
 * `@GrpcStreamMethod` calls that when the method below it has returned, or its Promise has resolved.
 */
interface RequestStream {
  drainBuffer(): void;
  readonly source?: { readonly observed?: boolean };
}

/** Whether the method's definition declares a response stream. The class of a call is the same for a unary one. */
export function hasResponseStream(call: unknown): boolean {
  let link = (call as CallLink | undefined)?.call;
  while (link?.nextCall) link = link.nextCall;
  return link?.handler?.type === 'serverStream' || link?.handler?.type === 'bidi';
}

export function isRequestStream(argument: unknown): argument is RequestStream {
  return typeof fieldOf(argument, 'drainBuffer') === 'function';
}

/** Call as a handler starts. If it awaits messages that arrived during the wait for its lock, Nest never replays them. */
export function replayMissedMessages(argument: unknown): void {
  if (isRequestStream(argument)) setImmediate(() => argument.source?.observed && argument.drainBuffer());
}
