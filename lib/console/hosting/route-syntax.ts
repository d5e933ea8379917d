/** The wildcard route syntax of each Nest version and HTTP platform. */
import { IS_NEST_10 } from '../../nest/internals/nest-version.js';

const HAS_NAMED_WILDCARDS = !IS_NEST_10;

export type RouteParams = Readonly<Record<string, string | readonly string[] | undefined>>;

/** The handler paths that match a controller's path and everything below it. */
export function handlerPaths(platform: string): string[] {
  return ['', HAS_NAMED_WILDCARDS && platform !== 'fastify' ? '*part' : '*'];
}

/** The text that the wildcard matched on Express 5, Fastify or Express 4. */
export function wildcardOf(params: RouteParams): string | undefined {
  const part = params['part'] ?? params['*'] ?? params['0'];
  return typeof part === 'object' ? part.join('/') : part;
}

/** The middleware path that matches `base` and everything below it. */
export function middlewarePath(base: string): string {
  return HAS_NAMED_WILDCARDS ? `${base}{/*path}` : `${base}/:path(.*)?`;
}
