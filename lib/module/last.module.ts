import { Inject, Module, type OnApplicationShutdown, type OnModuleDestroy } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { RUNNER } from '../nest/invocation/guard-runner.js';
import { LockService } from '../locks/lock.service.js';
import { LockInventory } from '../jobs/lock-inventory.js';
import type { NestModule } from '../nest/discovery/nest-providers.js';

/** Nest closes modules in the order of their distance from the root; global ones have the largest number. */
const AFTER_ALL = Infinity;

/**
 * Closes the locks when nobody is left who could need them. Workers of a queue end in `onApplicationShutdown`, and of two
 * global modules Nest closes the one that was imported later first.
 */
@Module({})
export class LastModule implements OnModuleDestroy, OnApplicationShutdown {
  /** @internal */
  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {
    placeAt(AFTER_ALL, LastModule, modules);
  }

  onModuleDestroy(): void {
    for (const [instance, home] of this.instances())
      if (instance instanceof LockService) instance[RUNNER].closesLast ||= this.isUsedAfter(home);
  }

  /** What Nest's own call in their turn was too early for. */
  async onApplicationShutdown(): Promise<void> {
    const instances = [...this.instances()].map(([instance]) => instance);
    for (const instance of instances)
      if (instance instanceof LockService) instance[RUNNER].closesLast = false;
    await Promise.all(instances.map(async (instance) => instance.onApplicationShutdown()));
  }

  /**
   * Whether anything that Nest closes after that module may work until then. What the locks are made of does not: it may
   * be the client by which they are given back.
   */
  private isUsedAfter(home: NestModule): boolean {
    const sources = [...home.providers.values()].flatMap(({ inject }) => inject ?? []);
    const tokens = sources.map((source) => (typeof source === 'object' ? source.token : source));
    const others = [...this.modules.values()].filter(({ distance }) => distance < AFTER_ALL);
    const order = others.sort((a, b) => b.distance - a.distance);
    return order
      .slice(0, order.indexOf(home))
      .some((module) => !tokens.some((token) => module.exports.has(token)) && mayWork(module));
  }

  private *instances(): Iterable<readonly [LockService | LockInventory, NestModule]> {
    for (const module of this.modules.values())
      for (const { instance } of module.providers.values())
        if (instance instanceof LockService || instance instanceof LockInventory) yield [instance, module];
  }
}

/** Not documented: a Nest that refuses it closes that module in its turn. */
export function placeAt(distance: number, type: unknown, modules: ModulesContainer): void {
  for (const module of modules.values())
    if (module.metatype === type) Reflect.set(module, 'distance', distance);
}

function mayWork({ providers }: NestModule): boolean {
  return [...providers.values()].some(({ instance }) => {
    const { onApplicationShutdown } = Object(instance) as Partial<OnApplicationShutdown>;
    const isOurs = instance instanceof LockService || instance instanceof LockInventory;
    return onApplicationShutdown !== undefined && !isOurs;
  });
}
