import { AsyncResource } from 'node:async_hooks';
import type { Clock, Timer } from '../time/clock.js';

const RESOURCE_TYPE = 'nestjs-interlock';

/**
 * The async context in which one lock service does its background work, whichever caller has caused that work.
 * Otherwise every renewal would belong to the trace of the first acquisition.
 */
export class RootContext {
  /** Until {@link capture}, the context in which the service was constructed. */
  private resource = new AsyncResource(RESOURCE_TYPE);

  /**
   * Adopts the caller's context. Call when the service initializes: constructors run inside the span that tracing tools
   * open around `NestFactory.create`, which must not collect later work.
   */
  capture(): void {
    this.resource = new AsyncResource(RESOURCE_TYPE);
  }

  /** A store that `fn` enters with `enterWith` does not reach later calls. */
  run<T>(fn: () => T): T {
    return this.resource.runInAsyncScope(fn);
  }
}

/** A clock for background work, whose timers fire in the root context. */
export class RootClock implements Clock {
  constructor(
    private readonly clock: Clock,
    private readonly root: RootContext,
  ) {}

  now(): number {
    return this.clock.now();
  }

  setTimer(callback: () => void, delayMs: number, background?: boolean): Timer {
    return this.clock.setTimer(() => this.root.run(callback), delayMs, background);
  }
}
