/** Instruments Nest and the drivers, and passes the finished spans to the parent process. */
import { createRequire, syncBuiltinESMExports } from 'node:module';
import { context, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { GrpcInstrumentation } from '@opentelemetry/instrumentation-grpc';
import { HttpInstrumentation } from '@opentelemetry/instrumentation-http';
import { IORedisInstrumentation } from '@opentelemetry/instrumentation-ioredis';
import { NestInstrumentation } from '@opentelemetry/instrumentation-nestjs-core';
import { PgInstrumentation } from '@opentelemetry/instrumentation-pg';
import { TracerProvider, type ReadableSpan, type Sampler } from '@opentelemetry/sdk-trace';
import { flushOnRequest, isDatabase, report } from './reports.js';

function onEnd(span: ReadableSpan): void {
  const { name, attributes, startTime } = span;
  const startMs = startTime[0] * 1_000 + startTime[1] / 1e6;
  report({
    type: 'span',
    name,
    trace: span.spanContext().traceId,
    startMs,
    isDatabase: isDatabase(attributes) || name.includes('etcdserverpb'),
  });
}

export function instrument(sampler: Sampler): void {
  const nothing = async () => undefined;
  const processor = { onStart: () => undefined, onEnd, forceFlush: nothing, shutdown: nothing };
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  trace.setGlobalTracerProvider(new TracerProvider({ sampler, spanProcessors: [processor] }));
  // By default, the commands of ioredis get a span only inside another one, which would leave the sampler untested.
  const redis = new IORedisInstrumentation({ requireParentSpan: false });
  const drivers = [redis, new PgInstrumentation(), new GrpcInstrumentation(), new HttpInstrumentation()];
  for (const library of [new NestInstrumentation(), ...drivers]) library.enable();
  // Without a loader hook, only `require` instruments a package.
  ['@nestjs/core', 'ioredis', 'pg', '@grpc/grpc-js', 'http'].forEach(createRequire(import.meta.url));
  syncBuiltinESMExports();
  flushOnRequest(nothing);
}
