import type { InjectionToken, Provider } from '@nestjs/common';
import { ExternalContextCreator, ModulesContainer } from '@nestjs/core';
import { aliasesOf } from '../nest/tokens/class-tokens.js';
import type { LeadershipSettings } from '../leadership/leadership-settings.js';
import { LeaderService } from '../leadership/leader.service.js';
import { leaderServiceToken } from '../leadership/leader.tokens.js';
import type { LockService } from '../locks/lock.service.js';
import { lockServiceToken } from '../nest/tokens/lock.tokens.js';
import { inventoryToken, LockInventory } from '../jobs/inventory/lock-inventory.js';
import { JobService } from '../jobs/job.service.js';
import { shardServiceToken, jobServiceToken } from '../jobs/job.tokens.js';
import { NestProviders } from '../nest/discovery/nest-providers.js';
import { ShardService } from '../jobs/shards/shard.service.js';
import { HandlerHook } from '../nest/internals/handler-hook.js';

/** The providers that accompany each lock service: elections, shards, inventory, jobs and the request hook. */
export interface CompanionProviders {
  readonly providers: Provider[];
  readonly exports: InjectionToken[];
}

/** The settings of these providers, available once the lock service has been created. */
export interface CompanionSettings {
  readonly leadership: LeadershipSettings | undefined;
  readonly records?: boolean | undefined;
  readonly requestScope?: boolean | undefined;
  readonly version?: string | undefined;
}

/** Creates the providers for the lock service `name`. */
export function companionProviders(
  name: string | undefined,
  source: InjectionToken<CompanionSettings>,
): CompanionProviders {
  const locks = lockServiceToken(name);
  const leaders = leaderServiceToken(name);
  const shards = shardServiceToken(name);
  const inventory = inventoryToken(name);
  const jobs = jobServiceToken(name);
  const providers: Provider[] = [
    {
      provide: Symbol.for('nestjs-interlock.handlers'),
      // the lock service is injected because creating it resolves the settings
      inject: [ExternalContextCreator, ModulesContainer, source, locks],
      useFactory: (
        creator: ExternalContextCreator,
        modules: ModulesContainer,
        { requestScope = true }: CompanionSettings,
      ) => new HandlerHook(creator, new NestProviders(modules), requestScope),
    },
    {
      provide: leaders,
      inject: [locks, source],
      useFactory: (service: LockService, { leadership }: CompanionSettings) =>
        new LeaderService(service, leadership),
    },
    { provide: shards, inject: [locks], useFactory: (service: LockService) => new ShardService(service) },
    {
      provide: inventory,
      inject: [ModulesContainer, locks, leaders, shards],
      useFactory: (
        modules: ModulesContainer,
        service: LockService,
        elections: LeaderService,
        sharding: ShardService,
      ) => new LockInventory(modules, service, elections, sharding, name),
    },
    {
      provide: jobs,
      inject: [ModulesContainer, locks, source],
      useFactory: (
        modules: ModulesContainer,
        service: LockService,
        { records = true, version }: CompanionSettings,
      ) => new JobService(service, new NestProviders(modules), name, records, version),
    },
  ];
  const tokens = [leaders, shards, inventory, jobs];
  if (name !== undefined) return { providers, exports: tokens };
  const aliases = [locks, ...tokens].flatMap(aliasesOf);
  return {
    providers: [...providers, ...aliases],
    exports: [...tokens, ...aliases.map(({ provide }) => provide)],
  };
}
