/** Finds the classes that may have declarations, which include interceptors, and the routes that those serve. */
import { MetadataScanner } from '@nestjs/core';
import type { RouteParameters } from '../../locks/key-mistakes.js';
import { prototypeOf, type NestProviders } from '../../nest/discovery/nest-providers.js';
import { interceptorsOf } from '../../nest/internals/enhancer-metadata.js';
import { pathsOf, prefixesOf } from '../../nest/internals/route-paths.js';

/** The prototypes of the decorated providers and controllers, and of all enhancers. */
export function declaringPrototypes(providers: NestProviders): ReadonlySet<object> {
  const enhancers = [...providers.modules.values()].flatMap(({ injectables }) => [...injectables.values()]);
  const prototypes = [
    ...providers.decorated().map(({ prototype }) => prototype),
    ...enhancers.map(prototypeOf),
  ];
  return new Set(prototypes.filter((prototype) => prototype !== undefined));
}

/** Lists the HTTP handlers that each interceptor class is declared on, by its prototype. */
export function routeParametersByInterceptor(
  providers: NestProviders,
): ReadonlyMap<unknown, readonly RouteParameters[]> {
  const routes = new Map<unknown, RouteParameters[]>();
  const scanner = new MetadataScanner();
  for (const { module, prototype } of providers) {
    if (!prototype || pathsOf(prototype.constructor).length === 0) continue;
    const type = prototype.constructor;
    for (const name of scanner.getAllMethodNames(prototype)) {
      const method = Reflect.get(prototype, name) as object;
      if (pathsOf(method).length === 0) continue;
      const path = [...prefixesOf(module), ...pathsOf(type), ...pathsOf(method)].join('/');
      // wildcards and regular expressions name their parameters in other ways
      if (/[*(]/.test(path)) continue;
      const names = Array.from(path.matchAll(/:"?([\p{ID_Continue}$]+)/gu), ([, found = '']) => found);
      for (const interceptor of [type, method].flatMap(interceptorsOf)) {
        const key: unknown = Reflect.get(Object(interceptor) as object, 'prototype');
        routes.set(key, [...(routes.get(key) ?? []), { handler: `${type.name}.${name}`, names }]);
      }
    }
  }
  return routes;
}
