/** Answers the lock errors of WebSocket gateways, where Nest applies no global filter. */
import { Catch, type ArgumentsHost, type OnApplicationShutdown } from '@nestjs/common';
import type { ApplicationConfig } from '@nestjs/core';
import { LockError } from '../common/errors/errors.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { addFallbackFilter, isGateway } from '../nest/internals/enhancer-metadata.js';
import { answerOutsideHttp } from './lock-exception.filter.js';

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

  catch(error: LockError, host: ArgumentsHost): unknown {
    return answerOutsideHttp(error, host, this.config);
  }

  /** Another application in this process may use the same gateway classes. */
  onApplicationShutdown(): void {
    for (const remove of this.removals.splice(0)) remove();
  }
}
