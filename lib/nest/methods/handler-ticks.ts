/** Tells the ticks of a scheduled method from its requests, if it is also a handler. */
import { sharedStorage } from '../../common/async/async-storage.js';
import { propertyOf } from '../discovery/method-property.js';
import { isHandlerMethod } from '../internals/handler-metadata.js';
import { wrapTransparently, type Method } from './method-wrapper.js';

const storage = sharedStorage<string>('handler-tick');

/** Returns the function that a timer calls in place of the method. An async context has a cost, so only handlers get one. */
export function asTick(method: Method, instance: object): Method {
  if (!isHandlerMethod(method)) return method;
  const property = propertyOf(instance, method);
  return wrapTransparently(method, (self, args) => storage.run(property, () => method.apply(self, args)));
}

export function isTickOf(property: string | symbol): boolean {
  return storage.getStore() === property;
}
