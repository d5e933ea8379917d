/**
 * Gives this package the lifecycle order on Nest 10 that it has on later versions: first to start, last to close.
 *
 * Nest 10 does not start global modules first, and it shuts modules down in startup order instead of the reverse. So
 * the package's modules are moved to the front, and their shutdown hooks are postponed to the end of each phase. The
 * order of the application's own hooks does not change.
 */
import { Inject, Injectable, Module, type Type } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { setModuleRank, type NestModule } from '../nest/internals/module-order.js';
import { IS_NEST_10 } from '../nest/internals/nest-version.js';
import { LastModule } from './last.module.js';

type Hook = 'onModuleDestroy' | 'beforeApplicationShutdown' | 'onApplicationShutdown';
type Hooks = Partial<Record<Hook, () => unknown>>;

@Injectable()
class ShutdownOrder {
  private readonly restorers: (() => unknown)[] = [];

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {
    setModuleRank(Infinity, PhaseStartModule, modules);
    setModuleRank(-Infinity, PhaseEndModule, modules);
    for (const module of modules.values())
      if (servicesOf(module).length > 0) setModuleRank(Number.MAX_VALUE, module.metatype, modules);
  }

  /** Runs the hook of the module that must close first, then hides the package's hooks from Nest. */
  async startPhase(hook: Hook): Promise<void> {
    const first = this.instancesOf(({ imports }) =>
      [...imports].some(({ metatype }) => metatype === PhaseStartModule),
    );
    for (const instance of first) await instance[hook]?.();
    for (const instance of new Set([...first, ...this.postponed()])) {
      const original = instance[hook];
      if (!original) continue;
      instance[hook] = () => undefined;
      this.restorers.push(() => (instance[hook] = original));
    }
  }

  async endPhase(hook: Hook): Promise<void> {
    for (const restore of this.restorers.splice(0)) restore();
    for (const instance of this.postponed()) await instance[hook]?.();
  }

  private postponed(): Hooks[] {
    const services = [...this.modules.values()].reverse().flatMap(servicesOf);
    return [...services, ...this.instancesOf(({ metatype }) => metatype === LastModule)];
  }

  private instancesOf(matches: (module: NestModule) => boolean): Hooks[] {
    return [...this.modules.values()].filter(matches).map(({ instance }) => instance as Hooks);
  }
}

/** The module's providers that belong to this package, recognized by their tokens. */
function servicesOf({ providers }: NestModule): Hooks[] {
  return [...providers]
    .filter(([token]) => typeof token === 'symbol' && Symbol.keyFor(token)?.startsWith('nestjs-interlock.'))
    .map(([, { instance }]) => Object(instance) as Hooks);
}

abstract class ShutdownPhases {
  constructor(private readonly run: (hook: Hook) => Promise<void>) {}

  onModuleDestroy(): Promise<void> {
    return this.run('onModuleDestroy');
  }

  beforeApplicationShutdown(): Promise<void> {
    return this.run('beforeApplicationShutdown');
  }

  onApplicationShutdown(): Promise<void> {
    return this.run('onApplicationShutdown');
  }
}

@Module({ providers: [ShutdownOrder], exports: [ShutdownOrder] })
class PhaseEndModule extends ShutdownPhases {
  constructor(@Inject(ShutdownOrder) order: ShutdownOrder) {
    super((hook) => order.endPhase(hook));
  }
}

@Module({ imports: [PhaseEndModule] })
class PhaseStartModule extends ShutdownPhases {
  constructor(@Inject(ShutdownOrder) order: ShutdownOrder) {
    super((hook) => order.startPhase(hook));
  }
}

/** To be imported ahead of `LastModule` by the module that must close first. Empty on later versions of Nest. */
export const NEST_10_MODULES: readonly Type[] = IS_NEST_10 ? [PhaseStartModule] : [];
