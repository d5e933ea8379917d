import { ROOT_CONTEXT, SpanKind, type Attributes } from '@opentelemetry/api';
import type { RunTracer, TracedRun } from '../../runtime/job-telemetry.js';
import { inSpan } from './in-span.js';
import type { SpanStarter } from './safe-tracer.js';

/** A root span for each run of a stored job. */
export class JobSpans implements RunTracer {
  constructor(
    private readonly tracer: SpanStarter,
    private readonly base: Attributes,
  ) {}

  running<T>({ handler, job, attempt }: TracedRun, run: () => Promise<T>): Promise<T> {
    const attributes = { ...this.base, 'interlock.job': job, 'interlock.attempt': attempt };
    const span = this.tracer.startSpan(
      `job ${handler}`,
      { kind: SpanKind.CONSUMER, attributes },
      ROOT_CONTEXT,
    );
    return inSpan(span, ROOT_CONTEXT, () => run());
  }
}
