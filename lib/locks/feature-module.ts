import type { DynamicModule, Provider, Type } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigurationError, show } from '../common/errors.js';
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

/** A service of a feature. */
export interface FeatureService {
  /** Its token, by the name of the lock service. */
  readonly token: (locks?: string) => symbol;
  /** @param providers all that the application is made of; to be looked through from `onModuleInit` on */
  readonly make: (locks: LockService, providers: NestProviders) => object;
}

/** What a feature is made of that has one service. */
export interface Feature extends FeatureService {
  /** The class that is decorated with `@Module({})`. */
  readonly module: Type;
}

/**
 * The module of a feature: one service for each lock service, which is found by its class as well.
 *
 * @throws LockConfigurationError when an extra is wrong
 */
export function featureModule(feature: Feature, extras: FeatureExtras): DynamicModule {
  return featureModuleOf(feature.module, [feature], extras);
}

/** The same for one with several services. */
export function featureModuleOf(
  module: Type,
  services: readonly FeatureService[],
  extras: FeatureExtras,
): DynamicModule {
  const { locks, global = true } = extras;
  if (typeof global !== 'boolean')
    throw new LockConfigurationError(`global is ${show(global)}; expected true or false.`);
  const parts = services.map(({ token, make }): Exclude<Provider, Type> => ({
    provide: token(locks),
    inject: [lockServiceToken(locks), ModulesContainer],
    useFactory: (given: LockService, modules: ModulesContainer) => make(given, new NestProviders(modules)),
  }));
  const aliases = (): Exclude<Provider, Type>[] =>
    locks === undefined ? parts.flatMap(({ provide }) => aliasesOf(provide as symbol)) : [];
  return {
    module,
    global,
    // getters: Nest reads them when the application starts, and all copies of this package have been loaded
    get providers() {
      return [...parts, ...aliases()];
    },
    get exports() {
      return [...parts, ...aliases()].map(({ provide }) => provide);
    },
  };
}
