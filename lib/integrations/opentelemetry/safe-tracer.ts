import { INVALID_SPAN_CONTEXT, trace, type Tracer } from '@opentelemetry/api';

/** The part of a tracer that the instrumentation uses. */
export type SpanStarter = Pick<Tracer, 'startSpan'>;

/**
 * Starting and ending a span calls the application's sampler and span processors. Their errors go to `onThrow`, because
 * they would otherwise leak a lock that was just acquired, or fail a message that has been handled.
 */
export function safeTracer(tracer: Tracer, onThrow: (error: unknown) => void): SpanStarter {
  return {
    startSpan(...args) {
      try {
        const span = tracer.startSpan(...args);
        const end = span.end.bind(span);
        span.end = (time) => {
          try {
            end(time);
          } catch (error) {
            onThrow(error);
          }
        };
        return span;
      } catch (error) {
        onThrow(error);
        return trace.wrapSpanContext(INVALID_SPAN_CONTEXT);
      }
    },
  };
}
