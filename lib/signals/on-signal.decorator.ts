import { assertKnownKeys } from '../common/input/option-checks.js';
import { optionNames } from '../common/input/option-names.js';
import { markMethod } from '../nest/discovery/marked-method.js';
import { decoratedValue } from '../nest/methods/guarded-method.js';
import { parametersOf } from '../locks/parameter-names.js';
import { methodLabel } from '../nest/discovery/method-label.js';
import { requireModule } from '../nest/discovery/unserved-handlers.js';
import { LockConfigurationError, quote } from '../common/errors/errors.js';
import { checkPattern, PLACEHOLDER } from './signal-name.js';
import { signalServiceToken } from './signal.tokens.js';
import { recordDeclaration } from '../nest/discovery/declared-options.js';

/** The metadata key by which methods decorated with `@OnSignal` are discovered. */
export const ON_SIGNAL = Symbol.for('nestjs-interlock.on-signal');

/** Plain data, because the decorator may come from another copy of this package. */
export interface OnSignalMetadata {
  readonly pattern: string;
  /** For each `*`, whether it is a named placeholder whose value the method receives. */
  readonly isNamed: readonly boolean[];
  /** The name of the lock service; undefined for the default. */
  readonly locks: string | undefined;
}

/** The options of {@link OnSignal}. */
export interface OnSignalOptions {
  /** The `name` of the lock service to use. Default: the unnamed service. */
  readonly locks?: string;
}

/**
 * Calls a provider method for each matching signal, from bootstrap to shutdown. It receives the signal, then
 * the values of the `<…>` placeholders in order. Errors are logged.
 *
 * >```ts
 * >@OnSignal('order.<id>')
 * >async paid({ data }: Signal<{ paid: boolean }>, id: string) {}
 * >```
 */
export function OnSignal(name: string, options: OnSignalOptions = {}): MethodDecorator {
  return (target, property, descriptor: PropertyDescriptor) => {
    assertKnownKeys(`option of @OnSignal on ${methodLabel(target, property)}`, options, OPTIONS);
    const mark = markMethod(ON_SIGNAL, '@OnSignal', (site) =>
      metadataOf(name, options, site, decoratedValue(target, property, descriptor)),
    );
    mark(target, property, descriptor);
    recordDeclaration(target, { property, options, name: ['signal name', name.replace(/<[^<>]*>/g, '*')] });
    requireModule({ ...MODULE, locks: options.locks })(target, property, descriptor);
  };
}

const OPTIONS = optionNames<OnSignalOptions>({ locks: true });
const MODULE = { decorator: '@OnSignal', module: 'SignalModule', token: signalServiceToken };

function metadataOf(
  name: unknown,
  { locks }: OnSignalOptions,
  site: string,
  method: unknown,
): OnSignalMetadata {
  const parts = typeof name === 'string' ? name.split('.') : [];
  const placeholders = parts.map((part) => PLACEHOLDER.exec(part)?.[1]);
  const broken = parts.find((part, index) => /[<>]/.test(part) && placeholders[index] === undefined);
  if (broken !== undefined) {
    throw new LockConfigurationError(
      `${quote(broken)} in the signal of ${site} is not a valid placeholder; "<name>" matches a whole segment between dots, as in "order.<id>.paid".`,
    );
  }
  const names = placeholders.filter((placeholder) => placeholder !== undefined);
  const known = parametersOf(method as () => unknown)?.names ?? [];
  const moved = names.find(
    (placeholder, index) => known.includes(placeholder) && known.indexOf(placeholder) !== index + 1,
  );
  if (moved !== undefined) {
    throw new LockConfigurationError(
      `The parameter ${moved} of ${site} would not receive <${moved}>: the arguments are the signal, then the placeholders in order. Write (${['signal', ...names].join(', ')}).`,
    );
  }
  const pattern = checkPattern(
    placeholders.some(Boolean)
      ? parts.map((part, index) => (placeholders[index] ? '*' : part)).join('.')
      : name,
  );
  const stars = parts.flatMap((part, index) => (placeholders[index] ? [true] : part === '*' ? [false] : []));
  return { pattern, isNamed: stars, locks };
}
