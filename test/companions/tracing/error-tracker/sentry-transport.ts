/** A transport for Sentry that passes its errors and spans to the parent process instead of a server. */
import type { Event } from '@sentry/nestjs';
import { isDatabase, report } from './reports.js';

interface Span {
  readonly name?: string | undefined;
  readonly trace_id?: string;
  readonly start_timestamp?: number | undefined;
  readonly attributes?: object;
  readonly data?: object;
}

function reportSpan({ name = '', trace_id = '', start_timestamp = 0, attributes, data }: Span): void {
  const startMs = start_timestamp * 1_000;
  report({ type: 'span', name, trace: trace_id, startMs, isDatabase: isDatabase(attributes ?? data) });
}

function reportError({ exception, message = '' }: Event): void {
  const thrown = exception?.values?.at(-1);
  const functions = thrown?.stacktrace?.frames?.map((frame) => frame.function ?? '') ?? [];
  report({
    type: 'error',
    message: thrown?.value ?? message,
    functions,
    isHandled: thrown?.mechanism?.handled,
  });
}

/** Sentry 8 to 10 send a trace as one transaction, and Sentry 11 as a stream of spans. */
function reportTransaction({ transaction, contexts, start_timestamp, spans = [] }: Event): void {
  [{ ...contexts?.trace, name: transaction, start_timestamp }, ...spans].forEach(reportSpan);
}

export const transport = () => ({
  send: async ([, items]: [unknown, [{ type: string }, unknown][]]) => {
    for (const [{ type }, body] of items) {
      if (type === 'event') reportError(body as Event);
      if (type === 'transaction') reportTransaction(body as Event);
      if (type === 'span') (body as { items: Span[] }).items.forEach(reportSpan);
    }
    return {};
  },
  flush: async () => true,
});
