/** Reports a lock service's configuration at startup. */
import { isProxy } from 'node:util/types';
import type { OnModuleInit } from '@nestjs/common';
import { mayContainSecret } from '../common/errors/redact.js';
import { inputWarningsOf } from '../core/input/input-warnings.js';
import { LockService } from '../locks/lock.service.js';
import { RUNTIME } from '../locks/service-runtime.js';
import { providerIdentity } from '../nest/internals/instrumented-providers.js';
import { annotatedMethodsOf } from '../nest/discovery/annotated-methods.js';
import { guardsOf } from '../nest/discovery/guard-record.js';
import { methodLabel } from '../nest/discovery/method-label.js';
import type { NestProviders } from '../nest/discovery/nest-providers.js';
import { methodOf, scheduleOf } from '../nest/internals/schedule.js';
import { nestLogSink } from '../nest/logging/log-sink.js';
import type { RuntimeContext } from '../runtime/runtime-context.js';
import type { LockModuleOptions } from './module-options.js';
import type { OptionsSource } from './options-source.js';
import type { LibraryHooks } from '../integrations/library-hooks.js';
import { announceLibraries } from '../integrations/transactions/tracking-log.js';
import { writtenOptionsOf } from '../spi/written-options.js';

/** A large cluster would otherwise fill the line. */
const MAX_ADDRESSES = 7;

/** Logs one line with everything that instances must agree on, and warns of settings that were probably mistyped. */
export class StartupReport implements OnModuleInit {
  private isDone = false;

  constructor(
    private readonly service: LockService,
    private readonly source: OptionsSource,
    private readonly libraries: Pick<LibraryHooks, 'transactionLibraries'>,
    private readonly providers: NestProviders,
    private readonly name: string | undefined,
  ) {}

  async onModuleInit(): Promise<void> {
    const written = this.source.settingsOf(this.service);
    if (!written || this.isDone) return;
    this.isDone = true;
    const { context } = this.service[RUNTIME];
    checkSettings(context, written);
    if (!(await context.server.hasBooted())) return;
    const logContext = this.name === undefined ? LockService.name : `${LockService.name} ${this.name}`;
    nestLogSink(logContext).log(this.lineOf(context));
  }

  private lineOf(context: RuntimeContext): string {
    const { prefix, identity } = context.server.settings;
    const libraries = announceLibraries(this.libraries.transactionLibraries).join(', ') || 'none';
    const unguarded = unguardedSchedules(this.providers).join(', ');
    const everywhere = unguarded && `; scheduled methods that run on every instance: ${unguarded}`;
    return `Locks use ${context.traits.name}${locationOf(context)}; prefix "${prefix}"; identity "${identity}"; tracked transaction libraries: ${libraries}${everywhere}.`;
  }
}

/** The labels of the methods that a scheduler of this process calls, and that have no decorator of this package. */
function unguardedSchedules(providers: NestProviders): string[] {
  const sites = new Set<string>();
  for (const provider of providers) {
    const { prototype } = provider;
    if (!prototype || isProxy(prototype)) continue;
    for (const [name] of annotatedMethodsOf(prototype)) {
      const schedule = scheduleOf(methodOf(prototype, name));
      if (!schedule || !provider.isStatic || !providers.fires(schedule)) continue;
      if (!guardsOf(prototype).some(({ property }) => property === name))
        sites.add(methodLabel(prototype, name));
    }
  }
  return [...sites];
}

function checkSettings(context: RuntimeContext, settings: LockModuleOptions): void {
  const input = inputWarningsOf(context);
  const { leadership = {}, prefix, identity } = settings;
  input.checkDurations('the locks', settings);
  const ofBackend = writtenOptionsOf(settings.backend && providerIdentity(settings.backend));
  input.checkDurations('the backend', ofBackend ?? { lockDelay: context.traits.lockDelayMs });
  input.checkDurations('leadership', leadership);
  for (const [group, election] of Object.entries(leadership.groups ?? {}))
    input.checkDurations(`the leadership of "${group}"`, election);
  input.checkName('prefix', prefix);
  input.checkName('identity', identity);
  input.checkName('address of leadership', leadership.address);
}

/** Backends describe only servers that they have connected to, so a malformed URL never gets here. */
function locationOf({ server, traits }: RuntimeContext): string {
  if (!traits.remote) return ' (this process only)';
  if (server.isAbsent) return ' (not connected yet)';
  const { addresses = [], database } = server.description ?? {};
  const shown = addresses.slice(0, MAX_ADDRESSES).map(withoutSecret);
  if (addresses.length > MAX_ADDRESSES) shown.push(`${addresses.length - MAX_ADDRESSES} more`);
  const at = shown.length === 0 ? '' : ` at ${shown.join(', ')}`;
  return database ? `${at}, database "${withoutSecret(database)}"` : at;
}

/** A custom backend may return its connection string. A query can hold a token even without a name for it. */
function withoutSecret(text: string): string {
  return mayContainSecret(text.replace(/\)$/, '')) || /[?#]/.test(text) ? '***' : text;
}
