/** Builds the dynamic module of a feature (queues, signals, latches) on top of a lock service. */
import type { DynamicModule, Provider, Type } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { flag } from '../common/input/option-checks.js';
import { coerceOptions } from '../common/input/option-values.js';
import { aliasesOf } from '../nest/tokens/class-tokens.js';
import type { LockService } from './lock.service.js';
import { lockServiceToken } from '../nest/tokens/lock.tokens.js';
import { NestProviders } from '../nest/discovery/nest-providers.js';

/** Registration options of a feature module. */
export interface FeatureExtras {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
  /** Whether the module is global. Default true. */
  readonly global?: boolean;
}

export interface FeatureService {
  /** Returns the service's token for a lock service name. */
  readonly token: (locks?: string) => symbol;
  /** @param providers the application's providers, complete from `onModuleInit` on */
  readonly create: (locks: LockService, providers: NestProviders) => object;
}

/** A feature with a single service. */
export interface Feature extends FeatureService {
  /** The class that is decorated with `@Module({})`. */
  readonly module: Type;
}

/**
 * Provides the feature's service for one lock service. The unnamed one can also be injected by class.
 *
 * @throws LockConfigurationError if an option is invalid
 */
export function featureModule(feature: Feature, extras: FeatureExtras): DynamicModule {
  return featureModuleOf(feature.module, [feature], extras);
}

/** Like {@link featureModule}, with several services. */
export function featureModuleOf(
  module: Type,
  services: readonly FeatureService[],
  extras: FeatureExtras,
): DynamicModule {
  const { locks } = extras;
  const global = flag('global', coerceOptions(extras).global, true);
  const parts = services.map(({ token, create }): Exclude<Provider, Type> => ({
    provide: token(locks),
    inject: [lockServiceToken(locks), ModulesContainer],
    useFactory: (given: LockService, modules: ModulesContainer) => create(given, new NestProviders(modules)),
  }));
  const aliases = (): Exclude<Provider, Type>[] =>
    locks === undefined ? parts.flatMap(({ provide }) => aliasesOf(provide as symbol)) : [];
  return {
    module,
    global,
    // getters, because Nest reads them at startup, when all copies of this package are loaded
    get providers() {
      return [...parts, ...aliases()];
    },
    get exports() {
      return [...parts, ...aliases()].map(({ provide }) => provide);
    },
  };
}
