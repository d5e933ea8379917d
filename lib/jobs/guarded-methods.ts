import { isHandlerMethod } from '../locks/handler-method.js';
import { scheduleOf, type Schedule } from '../locks/schedule.js';
import { LockConfigurationError } from '../seam/errors.js';
import type { Guard, GuardKind } from './guard.js';
import { isUnsafe } from './made-up-name.js';
import { returnsObservable } from '../locks/late-observable.js';

/** One guarded method of an application. */
export interface GuardedMethod {
  /** By which decorator. */
  readonly kind: GuardKind;
  /** `Reports.nightly`, by the class that is provided. */
  readonly site: string;
  /** The key, the group or the job. */
  readonly subject: string;
  /** What calls it by the clock; undefined when nothing does. */
  readonly schedule: Schedule['kind'] | undefined;
  /** How many instances Nest keeps; 0 when it makes one for each request. */
  readonly instances: number;
  /** What is odd about it, in sentences. */
  readonly warnings: readonly string[];
}

/** A class with guarded methods, and what Nest made of it. */
export interface GuardedClass {
  readonly type: { readonly name: string; readonly prototype: object };
  readonly guards: readonly Guard[];
  /** One for each time that it is provided, the same one again for an alias. */
  readonly instances: object[];
}

/**
 * The guarded methods of all classes, each with what is odd about it.
 *
 * @throws LockConfigurationError when one of them could never do what its guard says
 */
export function guardedMethods(classes: readonly GuardedClass[]): readonly GuardedMethod[] {
  const types = classes.map(({ type }) => type);
  const methods = classes.flatMap((one) => methodsOf(one, types));
  refuseSharedJobs(methods);
  return withSharedKeys(methods);
}

/** A method as its own class is called, which may have inherited it. */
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
  return guards.map(({ kind, property, subject: usual, subjectOf }) => {
    const subject = subjectOf?.(type.prototype) ?? usual;
    const site = methodName(type, { property });
    const method: unknown = Reflect.get(type.prototype, property);
    const schedule = scheduleOf(method)?.kind;
    if (kind === 'once-per-tick' && schedule !== 'cron') throw noTicks(site, schedule);
    if (kind.startsWith('on-') && instances.length === 0) throw noListener(site, kind);
    const { size } = new Set(instances);
    const warnings = schedule && size !== 1 ? [oddCount(site, size)] : [];
    // nobody takes the result of a job, Nest awaits that of a handler, and a listener of elections stays as it is
    const isCalledByUsers = !schedule && !isHandlerMethod(method) && !kind.startsWith('on-');
    const value = isCalledByUsers && plainResultOf(type.prototype, property);
    if (schedule && returnsObservable(method as object, type.prototype, property))
      warnings.push(
        `${site} is scheduled and returns an Observable, but the scheduler never subscribes to it. Return lastValueFrom() of it instead.`,
      );
    if (value) warnings.push(notAwaited(site, value));
    if (subject.split(/[^\w$]+/).includes(type.name) && isUnsafe(type, types))
      warnings.push(madeUp(site, subject, kind));
    return { kind, site, subject, schedule, instances: size, warnings };
  });
}

/** What a method is declared to return, when it is a value that a Promise is easily taken for. */
function plainResultOf(prototype: object, property: string | symbol): string | undefined {
  const type: unknown = Reflect.getMetadata('design:returntype', prototype, property);
  return [Boolean, Number, String].find((plain) => plain === type)?.name.toLowerCase();
}

function notAwaited(site: string, value: string): string {
  return `${site} returns a Promise because it is guarded, though it is declared to return a ${value}; make it async, with Promise<${value}>, and the compiler will find the callers that do not await it.`;
}

function madeUp(site: string, subject: string, kind: GuardKind): string {
  const remedy =
    kind === 'once-per-tick'
      ? 'give { job } to @OncePerTick, or a name to @Cron'
      : 'write out what it is to be called';
  return `"${subject}" of ${site} contains a class name that a bundler seems to have made up. The next release may have another one, and while both run, neither knows the other's: ${remedy}.`;
}

function oddCount(site: string, instances: number): string {
  return instances === 0
    ? `${site} is scheduled and guarded, but its class is made anew for each request, so it will never run by its schedule; make the class a singleton.`
    : `${site} is scheduled and guarded, and its class has ${instances} instances, of which only one runs it; provide the class in one module, or, if they differ on purpose, give each a subclass of its own.`;
}

function refuseSharedJobs(methods: readonly GuardedMethod[]): void {
  const owners = new Map<string, string>();
  for (const { kind, subject, site } of methods) {
    if (kind !== 'once-per-tick') continue;
    const owner = owners.get(subject);
    owners.set(subject, site);
    if (owner === undefined) continue;
    const why = owner === site ? ' (two classes have one name, perhaps by a minifier or bundler)' : '';
    throw new LockConfigurationError(
      `${owner} and ${site} run once per tick as the same job "${subject}", so each would take the other's ticks${why}; give them different names with @OncePerTick({ job: … }).`,
    );
  }
}

/** Two jobs under one key leave each other's runs out, which may be what is wanted. */
function withSharedKeys(methods: readonly GuardedMethod[]): readonly GuardedMethod[] {
  const owners = new Map<string, string>();
  return methods.map((method) => {
    const { kind, subject, site, schedule, warnings } = method;
    if (kind !== 'locked' || !schedule || subject.includes('<') || subject.startsWith('a function'))
      return method;
    const owner = owners.get(subject);
    owners.set(subject, site);
    if (owner === undefined) return method;
    const warning = `${owner} and ${site} are jobs with the same key "${subject}", so one is left out while the other runs; give them different keys unless that is the purpose.`;
    return { ...method, warnings: [...warnings, warning] };
  });
}

function noTicks(site: string, schedule: Schedule['kind'] | undefined): LockConfigurationError {
  const why = schedule ? `is run by ${schedule === 'interval' ? 'an' : 'a'} ${schedule}` : 'has no schedule';
  return new LockConfigurationError(
    `@OncePerTick is on ${site}, which ${why}, and only cron jobs have ticks that all replicas agree on; put @Cron on it, or take @Locked or @LeaderOnly.`,
  );
}

function noListener(site: string, kind: GuardKind): LockConfigurationError {
  const decorator = kind === 'on-elected' ? '@OnElected' : '@OnDeposed';
  return new LockConfigurationError(
    `${decorator} is on ${site}, but its class is made anew for each request, so there is no instance to tell; make the class a singleton.`,
  );
}
