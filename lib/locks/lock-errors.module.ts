/** Makes an application answer lock errors without a registered filter. */
import {
  Inject,
  Module,
  type ArgumentsHost,
  type NestModule,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { ApplicationConfig, ExternalContextCreator, HttpAdapterHost } from '@nestjs/core';
import { LockError } from '../common/errors/errors.js';
import { systemClock } from '../common/time/clock.js';
import { globalFiltersOf } from '../nest/internals/enhancer-metadata.js';
import { mapResolverErrors } from '../nest/internals/resolver-errors.js';
import { precedeScopedFilters } from '../nest/internals/scoped-filters.js';
import { applicationFilters, LockErrorDispatcher } from './lock-error-dispatcher.js';
import { answerOutsideHttp } from './lock-exception.filter.js';
import { RefusalLogger } from './refusal-logger.js';

const RESOLVER = { getType: () => 'graphql' } as ArgumentsHost;

/** Nest tries the global filters from last to first, and those with request scope before all others. */
@Module({})
export class LockErrorsModule implements NestModule, OnApplicationShutdown {
  private readonly log = new RefusalLogger(systemClock);

  constructor(
    @Inject(ApplicationConfig) private readonly config: ApplicationConfig,
    @Inject(HttpAdapterHost) private readonly adapterHost: HttpAdapterHost,
    @Inject(ExternalContextCreator) contexts: ExternalContextCreator,
  ) {
    // A microservice binds its handlers without a call of `configure`. The application's filters are added later, so
    // this one gets only the errors that none of them catches.
    config.addGlobalFilter(new LockErrorDispatcher(adapterHost, this.log, () => []));
    // Nest skips the filters on field resolvers, and a filter may pass a lock error on. GraphQL would send its
    // message, with the key and the holder's host, to the client.
    mapResolverErrors(contexts, (error) =>
      error instanceof LockError ? answerOutsideHttp(error, RESOLVER, config) : error,
    );
  }

  /** Nest calls this after `useGlobalFilters`, and before it binds the routes and resolvers. */
  configure(): void {
    const { config, adapterHost } = this;
    // In preview mode, Nest calls this without having called the constructor.
    if (!config) return;
    const filters = applicationFilters(globalFiltersOf(config));
    config.addGlobalFilter(new LockErrorDispatcher(adapterHost, this.log, () => filters));
    precedeScopedFilters(
      config,
      (scoped) =>
        new LockErrorDispatcher(adapterHost, this.log, () => [...filters, ...applicationFilters(scoped())]),
    );
  }

  onApplicationShutdown(): void {
    this.log.close();
  }
}
