import { nextTick } from '../../common/async/native-scheduling.js';
import type { ResultListener } from '../../nest/methods/run-storage.js';
import type { Explanation } from '../records/state/run-reasons.js';

/** The first call of a guarded method in a job's body. */
interface GuardedCall {
  readonly self: object | undefined;
  readonly property: string | symbol;
  /** The method's decorators that the call has entered. */
  readonly wrappers: Set<object>;
  result?: unknown;
}

/**
 * Recognizes a job whose body only calls another guarded method, as `() => imports.load()` does. If that method is
 * skipped, so is the run. A body that waits for anything before or after the call, or makes a second one, has done work
 * of its own. The time that the job's or the method's decorators take to release their locks is not such work.
 */
export class Delegation {
  private call: GuardedCall | undefined;
  /** Whether the body has yet to reach its first `await`. */
  private isStarting = false;
  private hasEnded = false;
  private hasOwnWork = false;
  private skip: Explanation | undefined;

  /** @param sites the labels of the job's own guards */
  constructor(private readonly sites: ReadonlySet<string>) {}

  /** The reason why the method was skipped, if the body has done nothing else. */
  get skipReason(): Explanation | undefined {
    return this.hasOwnWork ? undefined : this.skip;
  }

  start<T>(body: () => T): T {
    this.isStarting = true;
    try {
      return body();
    } finally {
      this.isStarting = false;
    }
  }

  /** Call it when the body has settled, before the job's locks are released. */
  noteEnd(): void {
    this.hasEnded = true;
  }

  /** A method with several decorators is noted once for each. */
  noteCall(
    self: object | undefined,
    wrapper: { readonly name: string },
    property: string | symbol = wrapper.name,
  ): ResultListener | undefined {
    const { call } = this;
    if (this.hasOwnWork || this.sites.has(`${self?.constructor.name}.${String(property)}`)) return undefined;
    if (!call && this.isStarting) {
      const first: GuardedCall = { self, property, wrappers: new Set([wrapper]) };
      this.call = first;
      return (result) => (first.result = result);
    }
    const isInnerDecorator = call?.property === property && call.self === self && !call.wrappers.has(wrapper);
    if (isInnerDecorator) call.wrappers.add(wrapper);
    else this.hasOwnWork = true;
    return undefined;
  }

  noteSkip(skip: Explanation): void {
    const { call } = this;
    if (this.hasOwnWork || !call) return;
    this.skip = skip;
    // the tick follows all pending promise callbacks, so a body that has not ended by then waits for something else
    const onSettled = (): void => nextTick(() => (this.hasOwnWork ||= !this.hasEnded));
    // a decorator can skip synchronously, before the call has a result
    Promise.resolve()
      .then(() => call.result)
      .then(onSettled, onSettled);
  }
}
