/** Finds listeners of one event that share a once-per-key key, so that only one of them runs. */
import { MetadataScanner } from '@nestjs/core';
import { LockConfigurationError, quote } from '../../common/errors/errors.js';
import { keyParamsOf } from '../../locks/key-param.decorator.js';
import { keyedParametersOf, keyOfClass } from '../../locks/method-key.js';
import { declarationsOf } from '../../nest/discovery/declared-options.js';
import { methodLabel } from '../../nest/discovery/method-label.js';
import { recordsOf } from '../../nest/discovery/method-records.js';
import type { NestProviders } from '../../nest/discovery/nest-providers.js';
import { interceptorsOf, nestGuardsOf } from '../../nest/internals/enhancer-metadata.js';
import { eventsOf, messageArgumentOf, type ListenedEvent } from '../../nest/internals/event-listeners.js';
import { originalOf, type Method } from '../../nest/methods/method-wrapper.js';
import { positionsOfProperty } from '../../locks/parameter-names.js';
import { sourceNamesOf } from '../../locks/renamed-parameters.js';

/** The metadata key of `@OnSignal`, whose feature the root entry point must not load. */
const ON_SIGNAL = Symbol.for('nestjs-interlock.on-signal');

interface SignalMark {
  readonly property: string | symbol;
  readonly note: { readonly pattern: string; readonly locks: string | undefined };
}

interface Listener extends ListenedEvent {
  readonly site: string;
  readonly template: string;
  /** The template with positions in place of parameter names. */
  readonly keyId: string;
  /** Whether another decorator is around the guard. It may admit only some of the events. */
  readonly isWrapped: boolean;
}

/**
 * @param locks the name of the lock service
 * @param warn gets the problem if it is not certain
 * @throws LockConfigurationError if two listeners are certain to get one key for each event
 */
export function checkRivalListeners(
  providers: NestProviders,
  locks: string | undefined,
  warn: (problem: string) => void,
): void {
  const prototypes = new Set([...providers].flatMap(({ prototype }) => prototype ?? []));
  const listeners = [...prototypes].flatMap((prototype) => [...listenersOf(prototype, locks)]);
  for (const { site, template, keyId, source, event, isWrapped } of listeners) {
    const first = listeners.find(
      (one) => one.keyId === keyId && one.source === source && one.event === event,
    );
    if (!first || first.site === site) continue;
    const name = typeof event === 'function' ? event.name : String(event);
    const problem = `${first.site} and ${site} both listen to ${quote(name)} with the once-per-key key ${quote(template)}, so one of them is skipped as a duplicate of the other. Start each listener's key differently.`;
    if (!isWrapped && !first.isWrapped) throw new LockConfigurationError(problem);
    warn(problem);
  }
}

function* listenersOf(prototype: object, locks: string | undefined): Iterable<Listener> {
  const type: unknown = prototype.constructor;
  if (typeof type !== 'function') return;
  const declared = declarationsOf(prototype);
  // Interceptors apply only to the listeners of a controller.
  if (declared.length === 0 && !Reflect.hasMetadata('path', type)) return;
  for (const property of new MetadataScanner().getAllMethodNames(prototype)) {
    const method = Reflect.get(prototype, property) as Method;
    // The guards of two message handlers may admit different events.
    const isFiltered = [type, method].some((one) => nestGuardsOf(one).length > 0);
    const events = [...eventsOf(type, property, method), ...signalsOf(prototype, property)].filter(
      (event) => !isFiltered || !isMessage(event),
    );
    if (events.length === 0) continue;
    const ofInterceptors = [type, method]
      .flatMap(interceptorsOf)
      .flatMap((one) => declarationsOf(Object(typeof one === 'function' ? one.prototype : one) as object));
    const own = declared.filter((one) => one.property === property);
    for (const { key, options, enhancer } of [...own, ...ofInterceptors]) {
      if (!('within' in options) || options.locks !== locks) continue;
      // The value of a function, or of a property of the instance, is not known yet.
      if (typeof key !== 'string' || key.includes('<this.')) continue;
      const template = keyOfClass(key, prototype, property)?.(prototype) ?? key;
      const keyId = enhancer
        ? template.replace(/(?<=<)data(?=[.>])/g, '0')
        : withPositions(template, key, prototype, property);
      const isWrapped = !enhancer && originalOf(method) === method;
      for (const event of events)
        if (!enhancer || isMessage(event))
          yield { ...event, site: methodLabel(prototype, property), template, keyId, isWrapped };
    }
  }
}

function isMessage({ source }: ListenedEvent): boolean {
  return source.startsWith('transport');
}

function signalsOf(prototype: object, property: string): ListenedEvent[] {
  return [...recordsOf<SignalMark>(ON_SIGNAL, prototype)]
    .filter(([mark]) => mark.property === property)
    .map(([{ note }]) => ({ source: `signals ${note.locks}`, event: note.pattern }));
}

/** Two listeners may give the same argument different names, destructure it, or get different parts of a message. */
function withPositions(template: string, key: string, prototype: object, property: string): string {
  const parameters = keyedParametersOf(prototype, property);
  const names = sourceNamesOf(parameters, key);
  const marked = keyParamsOf(prototype, property);
  const argumentAt = (position: number): string =>
    messageArgumentOf(prototype.constructor, property, position) ?? String(position);
  return template.replace(/(?<=<)[^.>]+/g, (name) => {
    const position = /^\d+$/.test(name) ? Number(name) : (marked.get(name) ?? names.indexOf(name));
    if (position >= 0) return argumentAt(position);
    const [container] = parameters ? positionsOfProperty(parameters, name) : [];
    return container === undefined ? name : `${argumentAt(container)}.${name}`;
  });
}
