/** Makes every lasting change to the methods of another library. `patches.ts` lists these changes. */
import { ownerOf } from '../../common/reflection.js';
import { nestLogSink } from '../logging/log-sink.js';

type Method = (this: never, ...args: never[]) => unknown;

const MARKS = Symbol.for('nestjs-interlock.patches');
const shared = globalThis as { [MARKS]?: WeakMap<object, readonly symbol[]> };
/**
 * Maps a wrapper to the copies of this package that have wrapped the method, there or further down. Each copy keeps its
 * own state and so needs its own wrapper, but must recognize that one beneath another copy's.
 */
const marks = (shared[MARKS] ??= new WeakMap<object, readonly symbol[]>());
const THIS_COPY = Symbol('copy of nestjs-interlock');

/** The changes to one library that serve one purpose. */
export class Patch<Member extends string> {
  private hasWarned = false;

  /**
   * @param members the only ones that it may change
   * @param consequence of a refusal, with the remedy; continues a sentence after "so"
   */
  constructor(
    readonly library: string,
    readonly members: readonly Member[],
    private readonly consequence: string,
  ) {}

  /** Whether the library has refused a change, which has then been logged. */
  get isRefused(): boolean {
    return this.hasWarned;
  }

  /**
   * Wraps a method where the object or its prototype chain defines it, unless that has been done. Returns false if
   * there is none, or if the library refuses.
   */
  wrap<M extends Method>(target: object | undefined, name: Member, wrap: (original: M) => M): boolean {
    const owner = ownerOf(target, name);
    if (!owner) return false;
    const original = Reflect.get(owner, name) as M;
    // The spies of Jest and Vitest must keep their identity.
    if (marks.get(original)?.includes(THIS_COPY) || '_isMockFunction' in original) return true;
    return this.override(owner, name, wrap);
  }

  /** Like {@link wrap}, for a method without which the library is not observed at all. Warns if it is missing. */
  wrapRequired<M extends Method>(target: object | undefined, name: Member, wrap: (original: M) => M): void {
    if (!this.wrap(target, name, wrap)) this.warnOfMissing(name);
  }

  warnOfMissing(name: Member): void {
    this.warn(name, 'this version does not have it');
  }

  /** Gives the object itself a wrapper of its method, whatever that is. Returns false if the library refuses. */
  override<M extends Method>(object: object, name: Member, wrap: (original: M) => M): boolean {
    const original = Reflect.get(object, name) as M;
    const wrapper = wrap(original);
    // Some libraries check the arity of each other's methods.
    Reflect.defineProperty(wrapper, 'length', { value: original.length });
    marks.set(wrapper, [...(marks.get(original) ?? []), THIS_COPY]);
    return this.check(name, Reflect.set(object, name, wrapper));
  }

  /** Replaces a field with an accessor. */
  intercept(object: object, name: Member, accessor: Pick<PropertyDescriptor, 'get' | 'set'>): void {
    this.check(name, Reflect.defineProperty(object, name, { ...accessor, configurable: true }));
  }

  private check(name: Member, isAccepted: boolean): boolean {
    if (!isAccepted) this.warn(name, 'it is read-only');
    return isAccepted;
  }

  private warn(name: Member, cause: string): void {
    if (this.hasWarned) return;
    this.hasWarned = true;
    nestLogSink('LockModule').warn(
      `LockModule cannot wrap ${name} of ${this.library}, because ${cause}, so ${this.consequence}`,
    );
  }
}
