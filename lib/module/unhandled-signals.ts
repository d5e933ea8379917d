/** Drains the applications of a process before a signal that nothing else handles ends it. */
import { constants } from 'node:os';
import { queueMicrotask } from '../common/async/native-scheduling.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;
const SHARED = Symbol.for('nestjs-interlock.unhandled-signals');
/** The kernel gives the first process of a container only the signals that it handles. */
export const IS_INIT_PROCESS = process.pid === 1;

type Drain = () => Promise<void>;

/** There is one per process, or the loaded copies of this package would each leave the signal to the other. */
class UnhandledSignals {
  private readonly drains = new Set<Drain>();

  add(drain: Drain): () => void {
    if (this.drains.size === 0) {
      for (const signal of SIGNALS) process.prependListener(signal, this.onSignal);
      process.on('newListener', this.onNewListener);
    }
    this.drains.add(drain);
    return () => {
      if (this.drains.delete(drain) && this.drains.size === 0) this.stopListening();
    };
  }

  /**
   * Runs before the other listeners, and removes itself. Those that count their rivals, as `signal-exit` does, or raise
   * the signal again, then find the process as they would without this one.
   */
  private readonly onSignal = (signal: NodeJS.Signals, number?: number): void => {
    // Node.js passes the number. Without one, code has emitted the event, which would not have ended the process.
    if (number === undefined) return;
    process.off(signal, this.onSignal);
    if (process.listenerCount(signal) > 0) return;
    // From here on, a second signal ends the process at once.
    this.stopListening();
    if (IS_INIT_PROCESS) for (const one of SIGNALS) process.prependOnceListener(one, exitIfUnhandled);
    void this.drainAndRaise(signal);
  };

  /** Stays in front, because a listener with `once` is no longer counted after its call. */
  private readonly onNewListener = (event: string | symbol, listener: unknown): void => {
    const signal = SIGNALS.find((one) => one === event);
    if (!signal || listener === this.onSignal) return;
    queueMicrotask(() => {
      const listeners: unknown[] = process.listeners(signal);
      if (listeners.indexOf(this.onSignal) > 0)
        process.off(signal, this.onSignal).prependListener(signal, this.onSignal);
    });
  };

  private async drainAndRaise(signal: NodeJS.Signals): Promise<void> {
    // The timers of this package do not keep a process alive, and neither does a signal listener.
    const keepAlive = setInterval(() => undefined, 1_000);
    await Promise.allSettled([...this.drains].map((drain) => drain()));
    process.kill(process.pid, signal);
    // If the process is still alive, a listener gets the signal in a later turn of the event loop.
    setTimeout(() => clearInterval(keepAlive), 1_000);
  }

  private stopListening(): void {
    for (const signal of SIGNALS) process.off(signal, this.onSignal);
    process.off('newListener', this.onNewListener);
  }
}

function exitIfUnhandled(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) === 0) process.exit(128 + constants.signals[signal]);
}

/**
 * @param drain must be bounded
 * @returns a function that withdraws it
 */
export function drainOnUnhandledSignal(drain: Drain): () => void {
  const shared = globalThis as { [SHARED]?: UnhandledSignals };
  return (shared[SHARED] ??= new UnhandledSignals()).add(drain);
}
