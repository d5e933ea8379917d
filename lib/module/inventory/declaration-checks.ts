/** Reports at startup the mistakes in decorators and interceptors that would otherwise show only at a call, or never. */
import type { OnModuleInit } from '@nestjs/common';
import { errorMessage } from '../../common/errors/errors.js';
import { inputWarningsOf } from '../../core/input/input-warnings.js';
import type { GuardOptions, ResolvedLockOptions } from '../../core/input/options.js';
import { LockService } from '../../locks/lock.service.js';
import { methodKeyMistakes, requestKeyMistakes } from '../../locks/key-mistakes.js';
import { RUNTIME } from '../../locks/service-runtime.js';
import { declarationsOf, type Declaration } from '../../nest/discovery/declared-options.js';
import { methodLabel } from '../../nest/discovery/method-label.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import type { RuntimeContext } from '../../runtime/runtime-context.js';
import { runStartupStep } from '../../runtime/startup-failures.js';
import { declaringPrototypes, routeParametersByInterceptor } from './declaring-classes.js';
import { checkRivalListeners } from './rival-listeners.js';

/** Fails the startup if a listener can never run, and warns of the other mistakes. */
export class DeclarationChecks implements OnModuleInit {
  private isDone = false;

  constructor(
    private readonly locks: unknown,
    private readonly providers: NestProviders,
    private readonly name: string | undefined,
  ) {}

  async onModuleInit(): Promise<void> {
    const { locks } = this;
    // a mock has nothing to check against
    if (this.isDone || !(locks instanceof LockService) || !(RUNTIME in locks)) return;
    this.isDone = true;
    const { context } = locks[RUNTIME];
    const found = [...this.declarations()];
    if (found.length === 0) return;
    await runStartupStep(context, async () =>
      checkRivalListeners(this.providers, this.name, (problem) => context.log.warn(problem)),
    );
    // some limits of a backend are known only once it runs
    if (!(await context.server.hasBooted())) return;
    const input = inputWarningsOf(context);
    const routes = routeParametersByInterceptor(this.providers);
    for (const [declaration, prototype] of found) {
      const { property, options, key, name, lock, enhancer } = declaration;
      const site = enhancer ?? methodLabel(prototype, property);
      input.checkDurations(site, options);
      if (name) input.checkName(...name);
      const templates = [key].flat().filter((text) => typeof text === 'string');
      const mistakes = templates.flatMap((text) =>
        enhancer === undefined
          ? methodKeyMistakes(text, prototype, property, site)
          : requestKeyMistakes(text, routes.get(prototype) ?? []),
      );
      for (const mistake of mistakes) input.warnOfTemplate(lock?.pattern, mistake);
      const refusal = lock && refusalOf(locks, context, lock);
      if (refusal !== undefined) context.log.warn(`Every call of ${site} will fail. ${refusal}`);
    }
  }

  /** An inherited declaration is listed once. */
  private *declarations(): Iterable<readonly [Declaration, object]> {
    const seen = new Set<Declaration>();
    for (const prototype of declaringPrototypes(this.providers))
      for (const declaration of declarationsOf(prototype)) {
        if (declaration.options.locks !== this.name || seen.has(declaration)) continue;
        seen.add(declaration);
        yield [declaration, prototype];
      }
  }
}

/** Why the backend cannot grant a lock with these options, if so. */
function refusalOf(
  locks: LockService,
  { server, traits }: RuntimeContext,
  lock: GuardOptions,
): string | undefined {
  let resolved: ResolvedLockOptions;
  try {
    resolved = locks.supportedTerms(lock);
  } catch (error) {
    return errorMessage(error);
  }
  const { maxRenewedTtlMs = Infinity } = server.description ?? {};
  if (!resolved.renew || resolved.ttlMs <= maxRenewedTtlMs) return undefined;
  const cause = lock.ttl === undefined && resolved.ttlMs === resolved.minHoldMs ? 'minHold' : 'ttl';
  return `Its ${cause} of ${resolved.ttlMs} ms exceeds the ${maxRenewedTtlMs} ms that the backend "${traits.name}" allows; shorten it, or raise the backend's maxTtl.`;
}
