import { forgetAbort, onceAborted } from '../common/abort.js';
import type { Clock, Timer } from '../common/clock.js';
import type { Bells } from './bells.js';
import { isPassing } from './passing.js';

/** What a look has found, or why it found nothing. */
export type Sight<S> = { readonly state: S } | { readonly error: unknown };

/** What is looked at. */
export interface Scene<S> {
  /** Of which the server tells those who wait. */
  readonly topic: string;
  readonly look: () => Promise<S>;
  /** How often, though nobody has told anything. */
  readonly pollMs: number;
}

export interface Patience {
  readonly timeoutMs: number;
  readonly signals: readonly AbortSignal[];
}

type Viewer<S> = (sight: Sight<S>) => void;

/** Looks at something on the server for all in this process who wait for it, as long as there are any. */
export class Watch<S> {
  private readonly viewers = new Set<Viewer<S>>();
  private isRunning = false;
  /** Somebody came, or there may be news, since the last look began. */
  private isDue = false;
  private wake: () => void = () => undefined;

  constructor(
    private readonly clock: Clock,
    private readonly bells: Bells,
    private readonly scene: Scene<S>,
    private readonly onIdle: () => void = () => undefined,
  ) {}

  /**
   * The first sight that is enough, or the last one when the time is over. There is one at least, which began after this call.
   *
   * @throws the reason of a signal that aborts first
   */
  until(isEnough: (state: S) => boolean, { timeoutMs, signals }: Patience): Promise<Sight<S>> {
    const aborted = signals.find((signal) => signal.aborted);
    if (aborted) {
      if (!this.isRunning) this.onIdle();
      return Promise.reject(aborted.reason as Error);
    }
    return new Promise((resolve, reject) => {
      let last: Sight<S> | undefined;
      let isLate = false;
      const settle = (act: () => void): void => {
        timer?.clear();
        signals.forEach((signal, nth) => forgetAbort(signal, aborts[nth] as () => void));
        this.viewers.delete(view);
        if (this.viewers.size === 0) this.wake();
        act();
      };
      const view = (sight: Sight<S>): void => {
        last = sight;
        const isOver = 'state' in sight ? isEnough(sight.state) : !isPassing(sight.error);
        if (isOver || isLate) settle(() => resolve(sight));
      };
      const aborts = signals.map((signal) => () => settle(() => reject(signal.reason as Error)));
      const giveUp = (): void => {
        isLate = true;
        const sight = last;
        if (sight) settle(() => resolve(sight));
      };
      const timer: Timer | undefined =
        timeoutMs < Infinity ? this.clock.setTimer(giveUp, timeoutMs) : undefined;
      signals.forEach((signal, nth) => onceAborted(signal, aborts[nth] as () => void));
      this.viewers.add(view);
      this.ring();
    });
  }

  private readonly ring = (): void => {
    this.isDue = true;
    this.wake();
    if (!this.isRunning) void this.run();
  };

  private async run(): Promise<void> {
    this.isRunning = true;
    const hush = this.bells.on(this.scene.topic, this.ring);
    while (this.viewers.size > 0) {
      this.isDue = false;
      const present = [...this.viewers];
      const sight = await this.scene.look().then(
        (state) => ({ state }),
        (error: unknown) => ({ error }),
      );
      for (const view of present) if (this.viewers.has(view)) view(sight);
      if (!this.isDue && this.viewers.size > 0) await this.rest();
    }
    hush();
    this.isRunning = false;
    this.onIdle();
  }

  private rest(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.clock.setTimer(() => this.wake(), this.scene.pollMs);
      this.wake = () => {
        this.wake = () => undefined;
        timer.clear();
        resolve();
      };
    });
  }
}
