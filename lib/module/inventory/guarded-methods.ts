/** Lists and validates the guarded methods of an application. */
import { nonSubscribingCallerOf } from '../../nest/internals/direct-callers.js';
import { isHandlerMethod } from '../../nest/internals/handler-metadata.js';
import { scheduleOf, type Schedule } from '../../nest/internals/schedule.js';
import { LockConfigurationError } from '../../common/errors/errors.js';
import type { GuardKind } from '../../nest/discovery/guard-record.js';
import { duplicateHandlerWarning, PROVIDE_ONCE } from './duplicate-handlers.js';
import { admitsRuns, type Guard } from './guard.js';
import { hasBundledName, hasUnstableName } from '../../nest/discovery/mangled-name.js';
import { originalOf, type Method } from '../../nest/methods/method-wrapper.js';
import { declaresObservable } from '../../nest/methods/observable-results.js';

/** One guarded method of an application. */
export interface GuardedMethod {
  /** The kind of decorator. */
  readonly kind: GuardKind;
  /** The provider class and method, such as `Reports.nightly`. */
  readonly site: string;
  /** The key, the group or the job. */
  readonly subject: string;
  /** The schedule type; undefined if the method is not scheduled. */
  readonly schedule: Schedule['kind'] | undefined;
  /** The number of provider instances; 0 if request-scoped. */
  readonly instances: number;
  /** Configuration warnings for this method. */
  readonly warnings: readonly string[];
}

/** A class with guarded methods, and its provider instances. */
export interface GuardedClass {
  readonly type: { readonly name: string; readonly prototype: object };
  readonly guards: readonly Guard[];
  /** One per provider; an alias repeats the same instance. */
  readonly instances: object[];
}

/**
 * Returns the guarded methods of all classes, with their warnings.
 *
 * @throws LockConfigurationError if a guard can never take effect
 */
export function guardedMethods(classes: readonly GuardedClass[]): readonly GuardedMethod[] {
  const types = classes.map(({ type }) => type);
  const methods = classes.flatMap((one) => methodsOf(one, types));
  checkUniqueJobNames(methods);
  return withSharedKeys(methods);
}

/** Labels a method with the provider's class, even if it is inherited. */
export function methodName(
  { name }: GuardedClass['type'],
  { property }: { readonly property: string | symbol },
): string {
  return `${name}.${String(property)}`;
}

function methodsOf(
  { type, guards, instances }: GuardedClass,
  types: readonly GuardedClass['type'][],
): GuardedMethod[] {
  return guards.map(({ kind, property, subject: defaultSubject, subjectOf }) => {
    const subject = subjectOf?.(type.prototype) ?? defaultSubject;
    const site = methodName(type, { property });
    const method: unknown = Reflect.get(type.prototype, property);
    const schedule = scheduleOf(method)?.kind;
    if (kind === 'once-per-tick' && (schedule ?? 'timeout') === 'timeout') throw noTicksError(site, schedule);
    if (kind.startsWith('on-') && instances.length === 0) throw scopedListenerError(site, kind);
    const { size } = new Set(instances);
    const warnings = schedule && size !== 1 ? [instanceCountWarning(site, size)] : [];
    if (kind.startsWith('on-') && size > 1)
      warnings.push(duplicateHandlerWarning(site, listenerDecoratorOf(kind), size));
    // a job's result is ignored, Nest awaits a handler's, and election listeners are not wrapped
    const isCalledByUsers = !schedule && !isHandlerMethod(method) && !kind.startsWith('on-');
    const value = isCalledByUsers && plainResultOf(type.prototype, property);
    const unsubscribed = !kind.startsWith('on-') && noSubscriberWarning(type, property, method);
    if (unsubscribed) warnings.push(unsubscribed);
    if (value) warnings.push(returnTypeWarning(site, value));
    if (subject.split(/[^\w$]+/).includes(type.name) && hasUnstableName(type, types))
      warnings.push(mangledNameWarning(site, subject, kind));
    // `@OncePerTick` names its job in its subject
    const isNamedJob = guards.some((one) => one.property === property && one.kind === 'once-per-tick');
    if (schedule && admitsRuns(kind) && !isNamedJob && hasBundledName(type, types))
      warnings.push(mangledJobWarning(site));
    return { kind, site, subject, schedule, instances: size, warnings };
  });
}

/**
 * A guarded method that declares an Observable runs only on subscription, even if its work needs no subscriber.
 *
 * @throws LockConfigurationError if it is certain that a listener or a hook gets none
 */
function noSubscriberWarning(
  type: GuardedClass['type'],
  property: string | symbol,
  method: unknown,
): string | undefined {
  if (typeof method !== 'function' || !declaresObservable(type.prototype, property)) return undefined;
  const site = methodName(type, { property });
  const remedy = 'Return lastValueFrom() of it instead.';
  if (scheduleOf(method))
    return `${site} is scheduled and returns an Observable, but the scheduler never subscribes to it. ${remedy}`;
  const caller = nonSubscribingCallerOf(type, String(property), method);
  if (caller === undefined) return undefined;
  const problem = `${site} is guarded and returns an Observable, but ${caller} never subscribes to it, so the method does not run. ${remedy}`;
  // Another decorator around the guard may subscribe.
  if (originalOf(method as Method) === method) return problem;
  throw new LockConfigurationError(problem);
}

/** Returns the declared return type if it is a primitive, for which a Promise is easily mistaken. */
function plainResultOf(prototype: object, property: string | symbol): string | undefined {
  const type: unknown = Reflect.getMetadata('design:returntype', prototype, property);
  return [Boolean, Number, String].find((plain) => plain === type)?.name.toLowerCase();
}

function returnTypeWarning(site: string, value: string): string {
  return `${site} returns a Promise because it is guarded, though it is declared to return a ${value}; make it async, with Promise<${value}>, and the compiler will find the callers that do not await it.`;
}

function mangledNameWarning(site: string, subject: string, kind: GuardKind): string {
  const remedy =
    kind === 'once-per-tick' ? 'set { job } on @OncePerTick, or a name on @Cron' : 'use a literal name';
  return `"${subject}" of ${site} contains a class name that appears to be generated by a bundler. If it changes in the next release, the two releases will not exclude each other: ${remedy}.`;
}

function mangledJobWarning(job: string): string {
  return `The name of the job ${job} contains a class name that appears to be generated by a bundler. If it changes in the next release, the job loses its history and its pause, and both releases may run one tick: keep class names in your bundler, or name the job with @OncePerTick({ job: … }).`;
}

function instanceCountWarning(site: string, instances: number): string {
  return instances === 0
    ? `${site} is scheduled and guarded, but its class is request-scoped, so it will never run on its schedule; make the class a singleton.`
    : `${site} is scheduled and guarded, and its class has ${instances} instances, of which only one runs it; ${PROVIDE_ONCE}.`;
}

function checkUniqueJobNames(methods: readonly GuardedMethod[]): void {
  const owners = new Map<string, string>();
  for (const { kind, subject, site } of methods) {
    if (kind !== 'once-per-tick') continue;
    const owner = owners.get(subject);
    owners.set(subject, site);
    if (owner === undefined) continue;
    const why =
      owner === site ? ' (two classes have the same name, possibly because of a minifier or bundler)' : '';
    throw new LockConfigurationError(
      `${owner} and ${site} run once per tick as the same job "${subject}", so each would take the other's ticks${why}; give them different names with @OncePerTick({ job: … }).`,
    );
  }
}

/** Only warns: jobs that share a key skip each other's runs, which may be intended. */
function withSharedKeys(methods: readonly GuardedMethod[]): readonly GuardedMethod[] {
  const owners = new Map<string, string>();
  return methods.map((method) => {
    const { kind, subject, site, schedule, warnings } = method;
    if (kind !== 'locked' || !schedule || subject.includes('<') || subject.startsWith('a function'))
      return method;
    const owner = owners.get(subject);
    owners.set(subject, site);
    if (owner === undefined) return method;
    const warning = `${owner} and ${site} are jobs with the same key "${subject}", so one is skipped while the other runs; give them different keys unless that is intended.`;
    return { ...method, warnings: [...warnings, warning] };
  });
}

function noTicksError(site: string, schedule: Schedule['kind'] | undefined): LockConfigurationError {
  const why = schedule ? 'is run by a timeout' : 'has no schedule';
  // A timer that a request adds exists on one instance only. If that is a follower, `@LeaderOnly` would skip every run.
  const alternative = schedule
    ? 'use @Locked or @LeaderOnly instead'
    : 'if its schedule is set at run time, use a stored job: JobService.schedule() with @JobHandler';
  return new LockConfigurationError(
    `@OncePerTick is on ${site}, which ${why}, so it has no ticks that all instances agree on; schedule it with @Cron or @Interval, or ${alternative}.`,
  );
}

function listenerDecoratorOf(kind: GuardKind): string {
  return kind === 'on-elected' ? '@OnElected' : '@OnDeposed';
}

function scopedListenerError(site: string, kind: GuardKind): LockConfigurationError {
  return new LockConfigurationError(
    `${listenerDecoratorOf(kind)} is on ${site}, but its class is request-scoped, so there is no instance to notify; make the class a singleton.`,
  );
}
