/** Finds the GraphQL field resolvers on which Nest does not apply a declared lock. */
import { MetadataScanner } from '@nestjs/core';
import { guardsOf } from '../../nest/discovery/guard-record.js';
import { lockInterceptorOptions } from '../../nest/discovery/interceptor-record.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import { interceptorsOf } from '../../nest/internals/enhancer-metadata.js';
import {
  fieldEnhancersOf,
  GRAPHQL_OPTIONS_TOKEN,
  hasParameterDecorators,
  isFieldResolver,
} from '../../nest/internals/graphql.js';

const REMEDY = "fieldResolverEnhancers: ['interceptors'] on GraphQLModule";

export function* fieldResolverWarnings(providers: NestProviders): Iterable<string> {
  const all = [...providers];
  const enhancers = all
    .filter(({ token }) => token === GRAPHQL_OPTIONS_TOKEN)
    .map(({ instance }) => fieldEnhancersOf(instance))
    .find((kinds) => !kinds.includes('interceptors'));
  if (!enhancers) return;
  const scanner = new MetadataScanner();
  for (const { prototype } of all) {
    if (!prototype) continue;
    const type = prototype.constructor;
    for (const name of scanner.getAllMethodNames(prototype)) {
      const method = Reflect.get(prototype, name) as object;
      if (!isFieldResolver(method)) continue;
      if ([type, method].flatMap(interceptorsOf).some(lockInterceptorOptions))
        yield `${type.name}.${name} runs without the lock of its LockInterceptor, because Nest skips the interceptors of field and reference resolvers. Use @Locked, or set ${REMEDY}.`;
      const needsBoundary = guardsOf(prototype).some(
        ({ property, lock }) => property === name && lock?.holdUntil === 'request',
      );
      if (needsBoundary && enhancers.length === 0 && !hasParameterDecorators(type, name))
        yield `${type.name}.${name} has holdUntil: 'request', but Nest may call a field resolver without parameter decorators outside any request boundary, so that it fails. Remove the option, or set ${REMEDY}.`;
    }
  }
}
