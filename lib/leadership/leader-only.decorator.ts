import { defer, isObservable, type Observable } from 'rxjs';
import { refuseUnknown } from '../core/options.js';
import { recordGuard } from '../locks/guard-record.js';
import { isHandlerMethod } from '../locks/handler-method.js';
import { checkGroup, DEFAULT_GROUP } from './leadership-settings.js';
import { checkOnFollower, type LeaderCall, type OnFollower } from './leader-runner.js';
import { methodOf, scheduleOfMethod } from '../locks/schedule.js';
import { guardedMethod } from '../locks/guarded-method.js';
import { lateObservable, returnsObservable } from '../locks/late-observable.js';
import { leadersOf, requestLeaders } from './leader-property.js';
import { wrapMethod } from '../locks/method-wrapper.js';
import { siteOf } from '../locks/site.js';
import { invoke } from '../locks/invoke.js';

const DECORATOR = '@LeaderOnly()';

const OPTIONS: ReadonlySet<string> = new Set(['onFollower', 'locks']);

/** The options of `@LeaderOnly`. */
export interface LeaderOnlyOptions {
  /**
   * What a call does on a replica that does not lead. `skip`: it resolves with undefined, and nothing has run. `throw`:
   * it rejects with `NotLeaderError`, which says who leads. Default `skip`; on handlers `throw`. Say `throw` under a
   * third-party queue, where a skipped job would count as done; `@Consumes` returns a skipped message to its queue.
   */
  readonly onFollower?: OnFollower;
  /** The `name` of the lock service whose elections count. Default: the one without a name. */
  readonly locks?: string;
}

/**
 * Runs a method only on the replica that leads a group. On scheduled and all other methods of providers, and on handlers;
 * above or below other decorators. Inside, `currentLease()` is the lease of the term: its signal aborts at the end of the
 * leadership, and its fence is the term.
 *
 * While the leadership changes hands nobody runs it: what must be done for each date has `@OncePerTick`. Two runs may
 * overlap on the leader, when one takes longer than the time to the next; add `@Locked` below for one at a time.
 *
 * The method returns a Promise from then on; one that is declared to return an Observable still does.
 * Each subscription to an Observable asks anew who leads.
 *
 * @throws LockConfigurationError at the definition of the class, when something is wrong
 *
 * @example
 * @Interval(5_000)
 * @LeaderOnly('prices')
 * async refresh() {}
 */
export function LeaderOnly(group: string = DEFAULT_GROUP, options: LeaderOnlyOptions = {}): MethodDecorator {
  return (target, property, descriptor: PropertyDescriptor) => {
    const site = siteOf(target, property);
    const method = guardedMethod(DECORATOR, target, descriptor, site);
    refuseUnknown(`option of @LeaderOnly on ${site}`, options, OPTIONS);
    const { locks, onFollower } = options;
    if (onFollower !== undefined) checkOnFollower(onFollower, site);
    checkGroup(group);
    requestLeaders(target, locks);
    recordGuard(target, { kind: 'leader-only', property, subject: group, locks });
    const observable = returnsObservable(method, target, property);

    const wrapper = wrapMethod(method, (self, args) => {
      const schedule = scheduleOfMethod(wrapper, self, property);
      const isHandler = [wrapper, methodOf(self, property)].some(isHandlerMethod);
      const call: LeaderCall = {
        site,
        group,
        onFollower: onFollower ?? (isHandler ? 'throw' : 'skip'),
        body: () =>
          invoke(
            { decorator: DECORATOR, site, lazy: observable ? 'subscribe' : 'observe' },
            method,
            self,
            args,
          ),
      };
      if (observable) return observe(self, locks, call);
      const body = async (): Promise<unknown> => {
        const result = await call.body();
        // nobody knew of it before the call, and its work begins when somebody subscribes
        return isObservable(result) ? observe(self, locks, { ...call, body: () => result }) : result;
      };
      const scheduled = schedule && { site, self, guard: wrapper, schedule };
      const result = run(self, locks, { ...call, body }, scheduled);
      return observable === undefined ? lateObservable(result) : result;
    });
    Object.assign(descriptor, { value: wrapper });
  };
}

async function run(
  self: object,
  locks: string | undefined,
  call: LeaderCall,
  scheduled: LeaderCall['scheduled'],
): Promise<unknown> {
  const { runner } = leadersOf(self, locks, call.site);
  return scheduled ? runner.runJob({ ...call, scheduled }) : runner.run(call);
}

/** Each subscription asks anew, and belongs to the term until it has ended. */
function observe(self: object, locks: string | undefined, call: LeaderCall): Observable<unknown> {
  return defer(() => leadersOf(self, locks, call.site).runner.observe(call));
}
