/** Keeps the connections of `@nestjs/mongoose` open until the locks are released. */
import type { OnApplicationShutdown } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';

/**
 * Hides the shutdown hooks of the Mongoose modules from Nest, and returns functions that restore and run them. These
 * hooks only close a connection, so unlike an application's own they can safely run later.
 */
export function postponeMongooseShutdown(modules: ModulesContainer): (() => Promise<void>)[] {
  return [...modules.values()]
    .filter(({ metatype }) => metatype.name === 'MongooseCoreModule')
    .map((module) => {
      const instance = module.instance as Partial<OnApplicationShutdown>;
      const { onApplicationShutdown } = instance;
      instance.onApplicationShutdown = () => undefined;
      return async () => {
        Object.assign(instance, { onApplicationShutdown });
        await instance.onApplicationShutdown?.();
      };
    });
}
