/** A value for Nest's `instrument` option that treats providers as `@nestjs/observe` does. */
import { runInThisContext } from 'node:vm';
import type { NestApplicationOptions } from '@nestjs/common';

type Method = (...args: unknown[]) => unknown;

/** Its frames appear in a stack as those of an installed package. */
const forwarding = runInThisContext('(method, receiver) => (...args) => method.apply(receiver(), args)', {
  filename: '/node_modules/instrument/index.js',
}) as (method: Method, receiver: () => object) => Method;

/** @param isTraced whether a method that is called now gets the proxy as `this`, instead of the provider itself */
export function proxyingInstrument(
  isTraced: () => boolean = () => false,
): NonNullable<NestApplicationOptions['instrument']> {
  return {
    instanceDecorator: (instance) =>
      typeof instance === 'object' && instance !== null ? proxyOf(instance, isTraced) : instance,
  };
}

function proxyOf(provider: object, isTraced: () => boolean): object {
  const wrappers = new Map<Method, Method>();
  // The methods of a Map accept no proxy as `this`.
  const receiver = (): object => (isTraced() && !(provider instanceof Map) ? proxy : provider);
  const proxy = new Proxy(provider, {
    get(_, name) {
      const value: unknown = Reflect.get(provider, name);
      if (name === 'constructor' || !isMethod(value)) return value;
      if (!wrappers.has(value)) wrappers.set(value, wrapperOf(value, receiver));
      return wrappers.get(value);
    },
  });
  return proxy;
}

/** Excludes classes, and objects that can be called. */
function isMethod(value: unknown): value is Method {
  return typeof value === 'function' && !String(value).startsWith('class') && Object.keys(value).length === 0;
}

function wrapperOf(method: Method, receiver: () => object): Method {
  const wrapper = forwarding(method, receiver);
  for (const key of Reflect.getMetadataKeys(method) as unknown[])
    Reflect.defineMetadata(key, Reflect.getMetadata(key, method), wrapper);
  return Object.defineProperties(wrapper, { name: { value: method.name }, length: { value: method.length } });
}
