/** Closes the locks just before the application closes the client or pool that it has supplied to them. */
import type { OnApplicationShutdown } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { LockService } from '../locks/lock.service.js';
import { runtimeOf } from '../locks/runtime-of.js';
import { suppliedClientsOf } from '../spi/supplied-clients.js';
import { clientOwners } from './client-owners.js';

const HOOK = 'onApplicationShutdown';

/**
 * Makes the shutdown hook of each client's owner close the locks first. The hooks keep their order. Returns a function
 * that restores them, because another application may reuse a provider.
 */
export function closeLocksBeforeClients(modules: ModulesContainer): () => void {
  const restorers = [...servicesByOwner(modules)].map(([owner, services]) =>
    precedeHook(owner, async () => {
      // Running work may use several of the services.
      await Promise.all([...services].map((service) => service.finishWork()));
      await Promise.all([...services].map((service) => service.stop()));
    }),
  );
  return () => {
    while (restorers.length > 0) restorers.pop()?.();
  };
}

function servicesByOwner(modules: ModulesContainer): Map<OnApplicationShutdown, Set<LockService>> {
  const services = new Map<OnApplicationShutdown, Set<LockService>>();
  for (const provider of [...modules.values()].flatMap(({ providers }) => [...providers.values()])) {
    const { instance } = provider;
    if (!(instance instanceof LockService)) continue;
    const clients = suppliedClientsOf(runtimeOf(instance).context.traits);
    for (const owner of clients.flatMap((client) => clientOwners(provider, client)).filter(hasHook))
      services.set(owner, (services.get(owner) ?? new Set<LockService>()).add(instance));
  }
  return services;
}

function hasHook(instance: unknown): instance is OnApplicationShutdown {
  return typeof (instance as Partial<OnApplicationShutdown> | undefined)?.[HOOK] === 'function';
}

/** Returns a function that undoes the change. A frozen provider is left as it is. */
function precedeHook(owner: OnApplicationShutdown, step: () => Promise<void>): () => void {
  const ownProperty = Reflect.getOwnPropertyDescriptor(owner, HOOK);
  const hook = owner[HOOK];
  const value = async (signal?: string): Promise<void> => {
    await step();
    await hook.call(owner, signal);
  };
  Reflect.defineProperty(owner, HOOK, { value, configurable: true, writable: true });
  return () => {
    if (ownProperty) Reflect.defineProperty(owner, HOOK, ownProperty);
    else Reflect.deleteProperty(owner, HOOK);
  };
}
