/** Sees the errors that leave GraphQL resolvers, after their exception filters. */
import type { ExternalContextCreator } from '@nestjs/core';
import { PATCHES } from '../patching/patches.js';

type Resolver = (...args: unknown[]) => Promise<unknown>;
type Create = (this: object, ...args: unknown[]) => Resolver;

const CONTEXT_TYPE_POSITION = 8;

/**
 * Replaces the errors of the resolvers that the application binds from now on. GraphQL also reports an error that a
 * resolver returns, so results are mapped too.
 *
 * @param map returns or throws the replacement, and must return any other value
 */
export function mapResolverErrors(creator: ExternalContextCreator, map: (error: unknown) => unknown): void {
  const rethrow = (error: unknown): never => {
    throw map(error);
  };
  PATCHES.resolvers.override<Create>(
    creator,
    'create',
    (create) =>
      function (...args) {
        const resolve = create.apply(this, args);
        if (args[CONTEXT_TYPE_POSITION] !== 'graphql') return resolve;
        return (...values) => resolve(...values).then(map, rethrow);
      },
  );
}
