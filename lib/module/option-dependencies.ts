/**
 * Breaks the cycle between a lock service and a guarded class that its options depend on, and reports a cycle that it
 * cannot break. Nest 10 and 11 detect neither: startup never settles, and the process exits with code 0.
 */
import type { DynamicModule, Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { LockConfigurationError } from '../common/errors/errors.js';
import { dependenciesOf, type Wrapper } from '../nest/internals/dependency-graph.js';
import { isWaitingFor } from '../nest/internals/pending-provider.js';
import { cycleThrough } from '../nest/internals/provider-cycle.js';
import { injectionsOf, removePropertyInjections } from '../nest/internals/property-injection.js';
import { inventoryToken, isInventory } from './inventory/lock-inventory.js';

/** How a provider is created: by a class, or from other providers. */
interface Recipe {
  readonly type?: unknown;
  readonly inject?: readonly unknown[] | null | undefined;
}

/**
 * Removes the injection of the services from every class that the options need, directly or not.
 * {@link supplierOfOptionDependencies} assigns the services later.
 */
export class OptionDependencies {
  private readonly recipes = new Map<unknown, Recipe[]>();
  private readonly seen = new Set<unknown>();
  /** Whether the options seem to depend on themselves. Tokens alone cannot prove it, because modules may reuse them. */
  private mayBeCyclic = false;
  /** Covers global modules, which can be seen only once instantiation has begun. Fails startup if that is too late. */
  readonly provider: Provider = {
    provide: Symbol('dependencies of the lock options'),
    inject: [ModulesContainer],
    useFactory: (modules: ModulesContainer) => this.detachLoaded(modules),
  };

  /**
   * @param options the token of the options
   * @param services the tokens that decorators inject
   */
  constructor(
    private readonly options: symbol,
    private readonly services: readonly symbol[],
  ) {}

  /** Covers the providers of a module and its imports. Call it before Nest creates any instance. */
  detachDeclared(module: Pick<DynamicModule, 'imports' | 'providers'>): void {
    this.read(module);
    this.detach();
  }

  private async detachLoaded(modules: ModulesContainer): Promise<void> {
    const wrappers = [...modules.values()].flatMap(({ providers }) => [...providers.values()]);
    const loaded = new OptionDependencies(this.options, this.services);
    for (const { token, metatype, inject } of wrappers)
      loaded.add(token, inject ? { inject } : { type: metatype });
    const late = loaded.detach();
    await Promise.all([
      ...wrappers.filter(({ metatype }) => late.has(metatype)).map((one) => this.check(one)),
      ...wrappers.filter(({ token }) => loaded.mayBeCyclic && token === this.options).map(refuseCycle),
    ]);
  }

  private async check(wrapper: Wrapper): Promise<void> {
    if (!(await isWaitingFor(wrapper, this.services))) return;
    throw new LockConfigurationError(
      `LockModule.forRootAsync depends on ${String(wrapper.name)}, whose guarded methods need the lock service in turn, so startup would never finish. Add ${wrapper.host?.name} to the imports of forRootAsync.`,
    );
  }

  /** Returns the classes that still had such an injection. */
  private detach(): ReadonlySet<unknown> {
    const classes = new Set<unknown>();
    // The loop also visits the tokens that it adds.
    const tokens = new Set<unknown>([this.options]);
    const add = (dependency: unknown): void => {
      this.mayBeCyclic ||= dependency === this.options;
      tokens.add(tokenOf(dependency));
    };
    for (const token of tokens) {
      for (const { type, inject } of this.recipes.get(token) ?? [{ type: token }]) {
        inject?.forEach(add);
        if (typeof type !== 'function') continue;
        if (removePropertyInjections(type, this.services)) classes.add(type);
        injectionsOf(type).forEach(add);
      }
    }
    return classes;
  }

  private read(entry: unknown): void {
    if (!entry || this.seen.has(entry)) return;
    this.seen.add(entry);
    if (entry instanceof Promise) {
      // Nest awaits the same Promise before it creates instances, and reports its rejection.
      entry.then((module: DynamicModule) => this.detachDeclared(module)).catch(() => undefined);
      return;
    }
    const listed = (key: 'imports' | 'providers'): readonly unknown[] => {
      const list: unknown =
        typeof entry === 'function'
          ? Reflect.getMetadata(key, entry)
          : Reflect.get(Object(entry) as object, key);
      return Array.isArray(list) ? list : [];
    };
    for (const provider of listed('providers')) this.readProvider(provider);
    this.read((entry as Partial<DynamicModule>).module);
    for (const imported of listed('imports')) this.read(tokenOf(imported));
  }

  private readProvider(provider: unknown): void {
    if (typeof provider === 'function') return this.add(provider, { type: provider });
    const { provide, useClass, useExisting, inject } = Object(provider) as Record<string, unknown> & Recipe;
    this.add(provide, { type: useClass, inject: useExisting === undefined ? inject : [useExisting] });
  }

  private add(token: unknown, recipe: Recipe): void {
    this.recipes.set(token, [...(this.recipes.get(token) ?? []), recipe]);
  }
}

/** @throws LockConfigurationError if the options wait for a provider that injects their lock service */
async function refuseCycle(options: Wrapper): Promise<void> {
  const cycle = await cycleThrough(options);
  if (!cycle) return;
  const names = cycle.map(({ name }): unknown => name).filter((name) => typeof name === 'string');
  throw new LockConfigurationError(
    `LockModule.forRootAsync depends on ${names.join(', which injects ')}, and so on the lock service that it creates. Startup would never finish. Move the client or the settings that the options need to a provider of their own, which injects no service of this package.`,
  );
}

/** Gives the dependencies of the options their services as soon as those exist, and so before any lifecycle hook. */
export function supplierOfOptionDependencies(options: symbol, name: string | undefined): Provider {
  const supply = (modules: ModulesContainer, inventory: unknown): void => {
    // The loop also visits the providers that it adds.
    const needed = new Set([...modules.values()].flatMap(({ providers }) => providers.get(options) ?? []));
    for (const wrapper of needed) for (const dependency of dependenciesOf(wrapper)) needed.add(dependency);
    if (isInventory(inventory))
      inventory.supplyServices(new Set([...needed].map(({ instance }): unknown => instance)));
  };
  return {
    provide: Symbol('services for the dependencies of the lock options'),
    inject: [ModulesContainer, inventoryToken(name)],
    useFactory: supply,
  };
}

/** Unwraps an optional dependency or a forward reference. */
function tokenOf(dependency: unknown): unknown {
  if (typeof dependency !== 'object' || dependency === null) return dependency;
  if ('forwardRef' in dependency) return (dependency.forwardRef as () => unknown)();
  return 'token' in dependency ? dependency.token : dependency;
}
