/** Compares handlers with plain Nest. GraphQL and the transports that need a broker are in `test/companions`. */
import { GRPC } from './grpc.js';
import { describeTransports } from './suite.js';
import { EXPRESS, FASTIFY, GATEWAY, SSE, TCP } from './transports.js';

declare const NEST_MAJOR: number;

// Nest 11 discards a request stream that ends before its handler starts, and then throws, also without the package.
const grpc = GRPC.filter(({ features }) => NEST_MAJOR !== 11 || !features.includes('request stream'));

// The projects of older Nest versions have no Fastify adapter.
describeTransports([EXPRESS, SSE, GATEWAY, ...TCP, ...grpc, ...(NEST_MAJOR >= 12 ? [FASTIFY] : [])]);
