/** The HTTP platforms of Nest. */
import { connect, type ClientHttp2Stream, type OutgoingHttpHeaders } from 'node:http2';
import type { AbstractHttpAdapter } from '@nestjs/core';

export type Platform = 'Express' | 'Fastify' | 'Node';

/** Undefined in a script, which loads the newest Nest. */
declare const NEST_MAJOR: number | undefined;

export const IS_NEWEST_NEST = typeof NEST_MAJOR === 'undefined' || NEST_MAJOR >= 12;

/** Only Nest 12 has `@nestjs/platform-node`. */
export const NODE_PLATFORM: readonly Platform[] = IS_NEWEST_NEST ? ['Node'] : [];

/** To save time, Fastify runs only on the newest Nest. */
export const PLATFORMS: readonly Platform[] = IS_NEWEST_NEST ? ['Express', 'Fastify', 'Node'] : ['Express'];

export async function adapterOf(platform: Platform | 'HTTP/2'): Promise<AbstractHttpAdapter> {
  if (platform === 'HTTP/2')
    return new (await import('@nestjs/platform-fastify')).FastifyAdapter({ http2: true });
  if (platform === 'Express') return new (await import('@nestjs/platform-express')).ExpressAdapter();
  if (platform === 'Fastify') return new (await import('@nestjs/platform-fastify')).FastifyAdapter();
  return new (await import('@nestjs/platform-node')).NodeAdapter();
}

/** Sends a request in a session of its own, which ends with it. */
export function requestOnHttp2(url: string, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
  const session = connect(url).on('error', () => undefined);
  return session.request({ ':path': new URL(url).pathname, ...headers }).on('close', () => session.destroy());
}
