import { context, SpanStatusCode, trace, type Context, type Span } from '@opentelemetry/api';

/** Runs work as the child of a span, and ends the span. */
export async function inSpan<T>(span: Span, parent: Context, run: (span: Span) => Promise<T>): Promise<T> {
  try {
    return await context.with(trace.setSpan(parent, span), () => run(span));
  } catch (error) {
    // the message may quote a payload or a database user
    span.setAttribute('error.type', error instanceof Error ? error.name : typeof error);
    span.setStatus({ code: SpanStatusCode.ERROR });
    throw error;
  } finally {
    span.end();
  }
}
