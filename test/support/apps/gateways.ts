import { createRequire } from 'node:module';
import { UseInterceptors, type Type } from '@nestjs/common';

const { version } = createRequire(import.meta.url)('@nestjs/websockets/package.json') as { version: string };
const [major = 0, minor = 0] = version.split('.').map(Number);

/** The decorator that the startup warning and `docs/operations/production.md` recommend. */
export const passThroughInterceptor = UseInterceptors({ intercept: (_, next) => next.handle() });

/** Follows that advice for all handlers, if the installed Nest needs it. `unobserved-gateways.e2e` tests the others. */
export function interceptIfRequired(gateway: Type): void {
  if (major > 12 || (major === 12 && minor >= 8)) passThroughInterceptor(gateway);
}
