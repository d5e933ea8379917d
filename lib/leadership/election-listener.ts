/** The shared implementation of `@OnElected` and `@OnDeposed`. */
import { LockConfigurationError, show } from '../common/errors/errors.js';
import { decoratedValue, refuseClass } from '../nest/methods/guarded-method.js';
import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { recordGuard } from '../nest/discovery/guard-record.js';
import { checkGroup } from './leadership-settings.js';
import { leaderServiceToken } from './leader.tokens.js';
import { injectService } from '../nest/tokens/service-property.js';
import { methodLabel } from '../nest/discovery/method-label.js';

/** The options of `@OnElected` and `@OnDeposed`. */
export interface ElectionListenerOptions {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

const OPTIONS = optionNames<ElectionListenerOptions>({ locks: true });

/** Records a method as an election listener without wrapping it. */
export function electionListener(
  decorator: string,
  kind: 'on-elected' | 'on-deposed',
  group: string,
  options: ElectionListenerOptions,
): MethodDecorator {
  return (target, property, descriptor: PropertyDescriptor | undefined) => {
    const site = methodLabel(target, property);
    assertKnownKeys(`option of ${decorator} on ${site}`, options, OPTIONS);
    const { locks } = options;
    refuseClass(decorator, target, descriptor, site);
    const value = decoratedValue(target, property, descriptor);
    if (typeof value !== 'function' || typeof target === 'function') {
      throw new LockConfigurationError(
        `${decorator} is on ${site}, which is ${typeof target === 'function' ? 'static' : show(value)}; put it on an instance method of a provider, with parentheses: ${decorator}().`,
      );
    }
    // the injected service only identifies whose elections the instance listens to
    injectService(target, leaderServiceToken(locks));
    recordGuard(target, { kind, property, subject: checkGroup(group), locks });
  };
}
