import { LockConfigurationError, show } from '../common/errors/errors.js';
import { methodLabel } from '../nest/discovery/method-label.js';

const KEY_PARAMS = Symbol.for('nestjs-interlock.key-params');

/**
 * Names a parameter for the method's `@Locked` key templates, in a way that survives minification.
 *
 * >```ts
 * >@Locked('seat:<seat>')
 * >sell(@KeyParam('seat') seatId: string) {}
 * >```
 */
export function KeyParam(name: string): ParameterDecorator {
  return (target, property, index) => {
    const site =
      property === undefined && typeof target === 'function'
        ? target.name
        : methodLabel(target, property ?? 'constructor');
    if (typeof name !== 'string' || !/^[^<>.\s\d][^<>.\s]*$/.test(name)) {
      throw new LockConfigurationError(
        `@KeyParam on ${site} has the name ${show(name)}; expected a placeholder name: no leading digit, dot or space.`,
      );
    }
    if (property === undefined) {
      throw new LockConfigurationError(
        `@KeyParam('${name}') is on a constructor of ${site}, which no lock guards; put it on a parameter of a method.`,
      );
    }
    const known = keyParamsOf(target, property);
    if (known.has(name)) {
      throw new LockConfigurationError(
        `Two parameters of ${site} are marked @KeyParam('${name}'); give each its own name.`,
      );
    }
    Reflect.defineMetadata(KEY_PARAMS, new Map([...known, [name, index]]), target, property);
  };
}

/** The positions of the parameters that are marked on this class's own method, by name. */
export function keyParamsOf(target: object, property: string | symbol): ReadonlyMap<string, number> {
  const known: unknown = Reflect.getOwnMetadata(KEY_PARAMS, target, property);
  return known instanceof Map ? (known as ReadonlyMap<string, number>) : new Map();
}
