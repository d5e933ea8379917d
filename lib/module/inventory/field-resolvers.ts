/** Finds the GraphQL field resolvers on which Nest does not apply a declared lock or `LeaderGuard`. */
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
import { enhancersOn } from './skipped-enhancers.js';

const REMEDY = "fieldResolverEnhancers: ['interceptors'] on GraphQLModule";

export function* fieldResolverWarnings(providers: NestProviders): Iterable<string> {
  const all = [...providers];
  const modules = all
    .filter(({ token }) => token === GRAPHQL_OPTIONS_TOKEN)
    .map(({ instance }) => fieldEnhancersOf(instance));
  const enhancers = modules.find((kinds) => !kinds.includes('interceptors'));
  const skipsGuards = modules.some((kinds) => !kinds.includes('guards'));
  if (!enhancers && !skipsGuards) return;
  const scanner = new MetadataScanner();
  for (const { prototype } of all) {
    if (!prototype) continue;
    const type = prototype.constructor;
    for (const name of scanner.getAllMethodNames(prototype)) {
      const method = Reflect.get(prototype, name) as object;
      if (!isFieldResolver(method)) continue;
      if (skipsGuards && enhancersOn(method).some(({ kind }) => kind === 'leader-only'))
        yield `${type.name}.${name} is not protected by its LeaderGuard, because Nest skips the guards of field and reference resolvers. Use @LeaderOnly, or set fieldResolverEnhancers: ['guards'] on GraphQLModule.`;
      if (!enhancers) continue;
      const once = [type, method].flatMap(enhancersOn).find(({ kind }) => kind === 'once-per-key');
      if ([type, method].flatMap(interceptorsOf).some(lockInterceptorOptions))
        yield `${type.name}.${name} runs without the lock of its ${once?.name ?? 'LockInterceptor'}, because Nest skips the interceptors of field and reference resolvers. Use ${once?.decorator ?? '@Locked'}, or set ${REMEDY}.`;
      const needsBoundary = guardsOf(prototype).some(
        ({ property, lock }) => property === name && lock?.holdUntil === 'request',
      );
      if (needsBoundary && enhancers.length === 0 && !hasParameterDecorators(type, name))
        yield `${type.name}.${name} has holdUntil: 'request', but Nest may call a field resolver without parameter decorators outside any request boundary, so that it fails. Remove the option, or set ${REMEDY}.`;
    }
  }
}
