/** OpenTelemetry spans and trace propagation for queue messages. */
import {
  context,
  createTraceState,
  isSpanContextValid,
  ROOT_CONTEXT,
  SpanKind,
  trace,
  type Attributes,
  type Context,
  type Span,
  type SpanContext,
} from '@opentelemetry/api';
import type { MessageTracer, TracedMessage } from '../../runtime/queue-telemetry.js';
import { inSpan } from './in-span.js';
import type { SpanStarter } from './safe-tracer.js';

/** Stored with each message: the W3C `traceparent`, then optionally a space and the `tracestate`. */
const TRACE_CONTEXT = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?: (.+))?$/;

/** A producer span for each push, and a consumer span below it for each run of a handler. */
export class QueueSpans implements MessageTracer {
  constructor(
    private readonly tracer: SpanStarter,
    private readonly base: Attributes,
  ) {}

  sending<T>(queue: string, count: number, send: (metadata: string | undefined) => Promise<T>): Promise<T> {
    const attributes = count > 1 ? { 'messaging.batch.message_count': count } : {};
    return this.traced('send', queue, attributes, context.active(), (span) =>
      send(encode(span.spanContext())),
    );
  }

  processing<T>({ queue, id, deliveries, metadata }: TracedMessage, process: () => Promise<T>): Promise<T> {
    const attributes = { 'messaging.message.id': id, 'interlock.deliveries': deliveries };
    return this.traced('process', queue, attributes, decode(metadata), process);
  }

  private traced<T>(
    operation: 'send' | 'process',
    queue: string,
    extra: Attributes,
    parent: Context,
    run: (span: Span) => Promise<T>,
  ): Promise<T> {
    const kind = operation === 'send' ? SpanKind.PRODUCER : SpanKind.CONSUMER;
    const attributes = {
      ...this.base,
      ...extra,
      'messaging.system': 'interlock',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': queue,
    };
    const span = this.tracer.startSpan(`${operation} ${queue}`, { kind, attributes }, parent);
    return inSpan(span, parent, run);
  }
}

function encode(span: SpanContext): string | undefined {
  if (!isSpanContextValid(span)) return undefined;
  const parent = `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, '0')}`;
  const state = span.traceState?.serialize();
  return state ? `${parent} ${state}` : parent;
}

function decode(metadata = ''): Context {
  const [, traceId, spanId, flags, state] = TRACE_CONTEXT.exec(metadata) ?? [];
  if (!traceId || !spanId || !flags) return ROOT_CONTEXT;
  return trace.setSpanContext(ROOT_CONTEXT, {
    traceId,
    spanId,
    traceFlags: Number.parseInt(flags, 16),
    isRemote: true,
    // oxlint-disable-next-line typescript/no-deprecated -- its replacement is in the SDK, which is not a dependency
    ...(state !== undefined && { traceState: createTraceState(state) }),
  });
}
