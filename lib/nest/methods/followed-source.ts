/**
 * A guarded Observable completes only after its release. A guard around it that unsubscribes in between has cancelled no
 * work, and learns that here.
 */
import { Observable, type Subscriber } from 'rxjs';

const finished = new WeakSet<object>();

/** Records that a guard's work for this subscriber has run to its end. */
export function markFinished(subscriber: Subscriber<unknown>): void {
  finished.add(subscriber);
}

/** Passes a source through to one subscriber. */
export class FollowedSource {
  readonly values: Observable<unknown>;
  private subscriber: object | undefined;

  constructor(source: Observable<unknown>) {
    this.values = new Observable((subscriber) => source.subscribe((this.subscriber = subscriber)));
  }

  /** Whether the source is that of a guard whose work has run to its end. Read it after unsubscribing. */
  get isFinished(): boolean {
    return this.subscriber !== undefined && finished.has(this.subscriber);
  }
}
