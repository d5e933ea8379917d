/** Wraps the methods of libraries that this package does not import. */
import { ownerOf } from '../common/reflection.js';

type Method = (this: never, ...args: never[]) => unknown;

const patched = new WeakSet<Method>();

/** Wraps a method where the object or its prototype chain defines it, once. Returns false if there is none. */
export function patchMethod<M extends Method>(
  target: object | undefined,
  name: string,
  wrap: (original: M) => M,
): boolean {
  const owner = ownerOf(target, name);
  if (!owner) return false;
  const original = Reflect.get(owner, name) as M;
  // The spies of Jest and Vitest must keep their identity.
  if (patched.has(original) || '_isMockFunction' in original) return true;
  // Some libraries check the arity of each other's methods.
  const wrapper = Object.defineProperty(wrap(original), 'length', { value: original.length });
  patched.add(wrapper);
  return Reflect.set(owner, name, wrapper);
}
