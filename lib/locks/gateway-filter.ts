/** Extends a global `LockExceptionFilter` to WebSocket gateways, where Nest applies no global filter. */
import { Catch, type ArgumentsHost, type OnApplicationShutdown } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { LockError } from '../common/errors/errors.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { addFallbackFilter, isGateway } from '../nest/internals/enhancer-metadata.js';
import { isLockExceptionFilter, LockExceptionFilter } from './lock-exception.filter.js';

/** Adds itself to every gateway, behind the gateway's own filters. */
@Catch(LockError)
export class GatewayFilter implements OnApplicationShutdown {
  private readonly removals: (() => void)[] = [];

  constructor(
    private readonly config: ApplicationConfig,
    providers: NestProviders,
  ) {
    for (const { prototype } of providers) {
      const type: unknown = prototype?.constructor;
      if (typeof type === 'function' && isGateway(type)) this.removals.push(addFallbackFilter(type, this));
    }
  }

  /** Nest reads this when it binds a gateway, after `useGlobalFilters`, and ignores a filter without it. */
  get catch(): ((error: LockError, host: ArgumentsHost) => unknown) | undefined {
    // instrumentation, such as Sentry's, reads it on the prototype
    if (!Object.hasOwn(this, 'config')) return undefined;
    const filter = this.config.getGlobalFilters().findLast(isLockExceptionFilter);
    // Uses the `refusalOf` of a subclass, but not its `catch`, which may assume HTTP.
    return filter && ((error, host) => LockExceptionFilter.prototype.catch.call(filter, error, host));
  }

  /** Another application in this process may use the same gateway classes. */
  onApplicationShutdown(): void {
    for (const remove of this.removals.splice(0)) remove();
  }
}
