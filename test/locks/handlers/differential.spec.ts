/** Compares handlers with plain Nest. GraphQL and the transports that need a broker are in `test/companions`. */
import { GRPC } from './grpc.js';
import { describeTransports } from './suite.js';
import { EXPRESS, FASTIFY, GATEWAY, SSE, TCP } from './transports.js';

declare const NEST_MAJOR: number;

// The projects of older Nest versions have no Fastify adapter.
describeTransports([EXPRESS, SSE, GATEWAY, ...TCP, ...GRPC, ...(NEST_MAJOR >= 12 ? [FASTIFY] : [])]);
