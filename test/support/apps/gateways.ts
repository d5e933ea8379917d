import { createRequire } from 'node:module';
import { UseInterceptors, type Type } from '@nestjs/common';

const { version } = createRequire(import.meta.url)('@nestjs/websockets/package.json') as { version: string };

/**
 * Whether the installed Nest bypasses the request hook for a gateway handler without an interceptor.
 * `docs/operations/production.md` lists the effects, and `unobserved-gateways.e2e` fails when this no longer holds.
 */
export const GATEWAYS_NEED_INTERCEPTOR = version.localeCompare('12.8', 'en', { numeric: true }) >= 0;

export const passThroughInterceptor = UseInterceptors({ intercept: (_, next) => next.handle() });

/** Follows the manual's advice for those versions. */
export function interceptIfRequired(gateway: Type): void {
  if (GATEWAYS_NEED_INTERCEPTOR) passThroughInterceptor(gateway);
}
