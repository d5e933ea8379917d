import { LockConfigurationError } from '../seam/errors.js';
import { isNamed } from '../locks/class-name.js';
import { recordGuard } from '../locks/guard-record.js';
import { scheduleOfMethod } from '../locks/schedule.js';
import { guardsIn, type Guard } from './guard.js';
import { jobDeskOf } from './job-desk.js';
import { mayChange } from './made-up-name.js';
import { tickSettings, type OncePerTickOptions, type TickSettings } from './tick-settings.js';
import { guardedMethod } from '../locks/guarded-method.js';
import { wrapMethod } from '../locks/method-wrapper.js';
import { requestLocks, runnerFor } from '../locks/service-property.js';
import { siteOf } from '../locks/site.js';
import { invoke } from '../locks/invoke.js';

const DECORATOR = '@OncePerTick()';

/**
 * Runs a cron method on one replica for each of its ticks, whatever the replicas' clocks show, and however short the
 * work. Above or below `@Cron`. Inside, `currentLease()` is the claim on the tick; its fence rises from run to run of the
 * same tick only, so it orders no ticks.
 *
 * The runs of two ticks may overlap when one takes longer than the time between them; add `@Locked` below for one at a
 * time. A run waits for its turn then, so no tick is lost unless ten of them wait in one process; `atMost` ends that
 * wait, too.
 *
 * @throws LockConfigurationError at the definition of the class, when an option is wrong
 *
 * @example
 * @Cron('0 3 * * *', { timeZone: 'Europe/Berlin' })
 * @OncePerTick()
 * async nightly() {}
 */
export function OncePerTick(options: OncePerTickOptions = {}): MethodDecorator {
  return (target, property, descriptor: PropertyDescriptor) => {
    const site = siteOf(target, property);
    const method = guardedMethod(DECORATOR, target, descriptor, site);
    const settings = tickSettings(options, site);
    const { locks } = options;
    /** By its class; where a bundler names that, by its schedule, if that has a name. */
    const namesIn = (instance: object): Pick<TickSettings, 'job' | 'formerJob'> => {
      if (options.job !== undefined) return settings;
      const owner = isNamedSubclass(instance, target) ? instance : target;
      const job = siteOf(owner, property);
      const schedule = scheduleOfMethod(wrapper, instance, property);
      const name = schedule?.kind === 'cron' ? schedule.name : undefined;
      const isSafe = name === undefined || name === job || !mayChange(owner.constructor);
      return isSafe ? { job } : { job: name, formerJob: job };
    };
    requestLocks(target, locks);
    const guard: Guard = {
      kind: 'once-per-tick',
      property,
      subject: settings.job,
      subjectOf: (prototype) => namesIn(prototype).job,
      locks,
      claimsRuns: true,
      policy: settings.policy,
    };
    recordGuard(target, guard);

    const wrapper = wrapMethod(method, async (self, args) => {
      const runner = runnerFor(self, locks, site);
      const schedule = scheduleOfMethod(wrapper, self, property);
      if (schedule?.kind !== 'cron') {
        throw new LockConfigurationError(
          `@OncePerTick is on ${site}, which ${schedule ? `runs by @${schedule.kind === 'interval' ? 'Interval' : 'Timeout'}` : 'has no schedule'}, and only cron jobs have ticks that all replicas agree on; put @Cron on it. Nothing has run.`,
        );
      }
      const body = async (): Promise<unknown> =>
        invoke({ decorator: DECORATOR, site, lazy: 'reject' }, method, self, args);
      const ofInstance = { ...settings, ...namesIn(self) };
      return jobDeskOf(runner).ticks.run({
        site,
        self,
        guard: wrapper,
        schedule,
        settings: ofInstance,
        body,
        waitsByDefault: guardsIn(self).some(
          (guard) => guard.kind === 'locked' && guard.property === property && guard.lock?.wait === undefined,
        ),
      });
    });
    Object.assign(descriptor, { value: wrapper });
  };
}

function isNamedSubclass({ constructor }: object, target: object): boolean {
  return constructor !== target.constructor && isNamed(constructor);
}
