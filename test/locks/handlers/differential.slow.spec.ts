/** Compares handlers with plain Nest. GraphQL and the transports that need a broker are in `test/companions`. */
// Under Jest, Nest 11.2.16 serves no gateway if another of its packages is the first to load the core.
import '@nestjs/core';
import { GRPC } from './grpc.js';
import { describeTransports } from './suite.js';
import { EXPRESS, FASTIFY, GATEWAY, HTTP_2, NODE, SSE, TCP } from './transports.js';

declare const NEST_MAJOR: number;

// Older versions lose buffered messages behind any asynchronous guard, also without the package: Nest 10 if the stream
// ends in the event-loop turn before their replay, and Nest 11 if it ends before the handler starts.
const grpc = GRPC.filter(({ features }) => NEST_MAJOR >= 12 || !features.includes('request stream'));

// To save time, Fastify runs only on the newest Nest. Older versions have no Node adapter.
describeTransports([
  EXPRESS,
  SSE,
  GATEWAY,
  ...TCP,
  ...grpc,
  ...(NEST_MAJOR >= 12 ? [FASTIFY, NODE, HTTP_2] : []),
]);
