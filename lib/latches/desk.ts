import { pause } from '../common/timeouts.js';
import { checkSignal } from '../core/options.js';
import { OwnerIds } from '../core/owner.js';
import type { ServerAccess } from '../core/server-access.js';
import type { LockService } from '../locks/lock.service.js';
import { runnerOf } from '../nest/invocation/runner-of.js';
import type { Clock } from '../common/clock.js';
import { durationMs } from '../common/duration.js';
import { LockKeyError, LockUnavailableError, show } from '../common/errors.js';
import { canonicalKey } from '../common/key.js';
import { Bells } from './bells.js';
import { openSteps } from './open-steps.js';
import { causeOf, isPassing } from './passing.js';
import type { Steps } from './steps.js';
import type { WaitOptions } from './wait-options.js';
import type { Patience } from './watch.js';

/** A step that the server knows again is tried for so many `callTimeout`s: as long as a fail-over takes. */
const PERSISTENCE = 10;
/** But not for longer: the server knows a step again for a minute. */
const LONGEST_PERSISTENCE_MS = 30_000;
const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 500;
const TIMEOUT = { minMs: 0, maxMs: 30 * 86_400_000, endless: true };

const desks = new WeakMap<LockService, Desk>();

/** What the services of this folder share that belong to one lock service. */
export function deskOf(locks: LockService): Desk {
  const desk = desks.get(locks) ?? new Desk(runnerOf(locks).server);
  desks.set(locks, desk);
  return desk;
}

export class Desk {
  readonly bells = new Bells();
  private readonly ids: OwnerIds;
  private end = new AbortController();
  private maxWaitMs = Infinity;
  private opening: Promise<Steps> | undefined;

  constructor(private readonly server: ServerAccess) {
    this.ids = new OwnerIds(server.settings.identity);
  }

  get clock(): Clock {
    return this.server.settings.clock;
  }

  get ttlMs(): number {
    return this.server.settings.ttlMs;
  }

  /** Aborts when the application closes. */
  get closing(): AbortSignal {
    return this.end.signal;
  }

  /** @throws LockConfigurationError when the server of the locks keeps no latches */
  start(): Promise<Steps> {
    this.opening ??= openSteps(this.server, this.bells).catch((error: unknown) => {
      this.opening = undefined;
      throw error;
    });
    return this.opening;
  }

  /**
   * Cancels current waits, which would keep the HTTP server from closing. Later shutdown hooks may still wait, for at
   * most `shutdownTimeout`.
   */
  cancelWaits(): void {
    const { end } = this;
    if (end.signal.aborted || this.maxWaitMs < Infinity) return;
    this.maxWaitMs = this.server.settings.shutdownTimeoutMs;
    this.end = new AbortController();
    end.abort(shutdownError());
  }

  close(): void {
    if (this.end.signal.aborted) return;
    this.end.abort(shutdownError());
    this.opening?.then(
      (steps) => steps.close(),
      () => undefined,
    );
  }

  /** By which the server knows a step, or somebody who waits. */
  nextId(): string {
    return this.ids.next();
  }

  /** @param kind as in 'latch' */
  keyOf(kind: string, name: unknown): string {
    if (typeof name === 'string' && name !== '') return canonicalKey(this.server.settings.prefix, name);
    throw new LockKeyError(
      `The name of a ${kind} is ${show(name)}; expected a non-empty string such as 'import-12'.`,
    );
  }

  /** How long somebody waits; the end of the application ends every wait. */
  patienceOf({ timeout, signal }: WaitOptions): Patience {
    const given = checkSignal(signal);
    const timeoutMs =
      timeout === undefined ? this.server.settings.waitMs : durationMs('timeout', timeout, TIMEOUT);
    return {
      timeoutMs: Math.min(timeoutMs, this.maxWaitMs),
      signals: given ? [given, this.closing] : [this.closing],
    };
  }

  /**
   * @param what as in "count down the latch"
   * @throws LockUnavailableError whose cause says whether it may have been done
   */
  async once<T>(what: string, step: (steps: Steps) => Promise<T>): Promise<T> {
    const steps = await this.start();
    return this.server.ask(what, () => step(steps));
  }

  /** For a step that counts once however often it is sent: over a short outage the caller hears nothing of it. */
  async persist<T>(what: string, step: (steps: Steps) => Promise<T>): Promise<T> {
    const { clock } = this;
    const { callTimeoutMs } = this.server.settings;
    const untilMs = clock.now() + Math.min(PERSISTENCE * callTimeoutMs, LONGEST_PERSISTENCE_MS);
    let unknown: unknown;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      try {
        return await this.once(what, step);
      } catch (error) {
        // one that may have been done is not undone by one that was refused
        if (causeOf(error)?.certainty === 'unknown') unknown = error;
        if (!isPassing(error) || clock.now() + pauseMs >= untilMs) throw unknown ?? error;
      }
      await pause(clock, pauseMs);
    }
  }
}

function shutdownError(): LockUnavailableError {
  return new LockUnavailableError('The wait was cancelled because the application is shutting down.');
}
