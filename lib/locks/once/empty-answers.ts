/** Finds the handlers whose clients expect a result, but get none from the default `onDuplicate`. */
import { isNonNullField } from '../../nest/internals/graphql.js';
import { isMessageHandler, sendsOwnResponse } from '../../nest/internals/handler-metadata.js';
import type { HandlerCall } from '../../nest/handlers/handler-call.js';

/**
 * The type `Promise<void>` looks like any other Promise at run time, so a handler is judged by what it has returned.
 * An instance may see a duplicate before its first result.
 */
export class EmptyAnswers {
  /** By site: whether any call has had a result. */
  private readonly hasResult = new Map<string, boolean>();
  private readonly skipped = new Set<string>();

  constructor(private readonly warnOnce: (id: string, message: () => string) => void) {}

  onResult(site: string, request: HandlerCall, value: unknown): void {
    if (this.hasResult.get(site)) return;
    const hasResult = value !== undefined && value !== null && deliversResult(request);
    this.hasResult.set(site, hasResult);
    if (hasResult && this.skipped.has(site)) this.warn(site);
  }

  onSkip(site: string, request: HandlerCall): void {
    this.skipped.add(site);
    if (this.hasResult.get(site) ?? declaresResult(request)) this.warn(site);
  }

  private warn(site: string): void {
    this.warnOnce(
      `empty answer ${site}`,
      () =>
        `${site} answered a duplicate with nothing, although its caller expects a result. Results are not stored: set onDuplicate to 'throw' or to a function that looks the result up, or to 'skip' if an empty answer is intended.`,
    );
  }
}

function deliversResult({ type, method, prototype, property }: HandlerCall): boolean {
  if (type === 'http') return !sendsOwnResponse(prototype.constructor, property);
  return type === 'graphql' || type === 'ws' || isMessageHandler(method);
}

function declaresResult({ type, method, args }: HandlerCall): boolean {
  return type === 'graphql' ? isNonNullField(args) : type === 'rpc' && isMessageHandler(method);
}
