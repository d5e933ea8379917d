/** Orders lifecycle hooks through Nest's private module `distance`: 1 for the root, and largest for global modules. */
import type { ModulesContainer } from '@nestjs/core';

export type NestModule = ModulesContainer extends Map<string, infer M> ? M : never;

/** A larger distance starts earlier and, from Nest 11 on, closes later. If Nest ignores it, the default order applies. */
export function setModuleDistance(distance: number, type: unknown, modules: ModulesContainer): void {
  for (const module of modules.values())
    if (module.metatype === type) Reflect.set(module, 'distance', distance);
}

/** Omits the modules that were pinned to the front with an infinite distance. */
export function modulesStartedBefore(module: NestModule, modules: ModulesContainer): NestModule[] {
  const order = [...modules.values()].filter(({ distance }) => distance < Infinity);
  order.sort((a, b) => b.distance - a.distance);
  return order.slice(0, order.indexOf(module));
}
