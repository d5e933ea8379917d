import { BackendError } from '../spi/backend-error.js';
import type { BackendContext, LockBackend } from '../spi/lock-backend.js';
import type { Clock } from '../common/clock.js';
import { LockError, LockUnavailableError } from '../common/errors.js';
import { HealthProblems } from './health/health-problems.js';
import { outcomeOf } from './outcome.js';
import type { ResolvedSettings } from './settings.js';

/** Between tries to reach the server. */
const FIRST_PAUSE_MS = 100;
const LONGEST_PAUSE_MS = 1_000;

/** Callbacks for backend startup and shutdown. */
export interface BackendLifeHost extends Pick<BackendContext, 'doubt' | 'report'> {
  /** Called when the backend is ready. */
  opened(): void;
  /** Stops everything that uses the backend. Bounded; never rejects. */
  close(): Promise<void>;
  /** Called after the backend has stopped. */
  closed(): void;
}

/** What a backend knows of its service. One that others share may keep it for ever, so the service lets go of it. */
class Contact implements BackendContext {
  constructor(
    readonly clock: Clock,
    readonly identity: string,
    readonly ttlMs: number,
    public host: BackendLifeHost | undefined,
  ) {}

  readonly doubt = (owner?: string): void => this.host?.doubt(owner);
  readonly report = (error: Error): void => this.host?.report(error);
  readonly warn = this.report;
}

/** Starts a backend on first use and stops it once. A start that completes too late is stopped again. */
export class BackendLife {
  /** Reported by the features that share this backend. */
  readonly problems = new HealthProblems();
  private starting: Promise<void> | undefined;
  private stopping: Promise<void> | undefined;
  private running = false;
  /** Late starts that overlapped another start. Each needs a matching stop. */
  private surplus = 0;
  private readonly contact: Contact;
  /** Rejects on stop, which ends any wait for startup. */
  private readonly ended: Promise<never>;
  private end!: () => void;

  constructor(
    private readonly backend: LockBackend,
    private readonly settings: ResolvedSettings,
    private readonly host: BackendLifeHost,
  ) {
    this.contact = new Contact(settings.clock, settings.identity, settings.ttlMs, host);
    this.ended = new Promise((_, reject) => {
      this.end = () => reject(shutDown());
    });
    this.ended.catch(() => undefined);
  }

  /** The reason the backend cannot serve requests; undefined while it runs. */
  get obstacle(): string | undefined {
    if (this.stopping) return 'The lock service is shut down.';
    return this.running ? undefined : 'The lock service has not started.';
  }

  start(): Promise<void> {
    if (this.stopping) return this.ended;
    return (this.starting ??= this.startNow());
  }

  stop(): Promise<void> {
    return (this.stopping ??= this.stopNow());
  }

  /**
   * Makes one backend call that changes no local lease.
   *
   * @throws LockUnavailableError naming the failed operation, `what`
   */
  async ask<T>(what: string, call: () => Promise<T>): Promise<T> {
    await this.start();
    const outcome = await outcomeOf(this.settings.clock, this.settings.callTimeoutMs, call);
    if (outcome.ok) return outcome.value;
    throw new LockUnavailableError(`Could not ${what}: ${outcome.error.message}`, { cause: outcome.error });
  }

  private async startNow(): Promise<void> {
    const { backend, host } = this;
    const { clock, startTimeoutMs } = this.settings;
    let awaited = true;
    let previous: Error | undefined;
    const start = async (): Promise<void> => {
      await this.reach(clock.now() + startTimeoutMs, (error) => (previous = error)).finally(
        // Only a timeout, which comes before this, lacks a cause of its own.
        () => (previous = undefined),
      );
      if (this.stopping) await backend.stop();
      else if (awaited) this.running = true;
      // its stop could close what the other one opened
      else if (this.starting) this.surplus++;
      // nobody waits for it any more, so it would stay open for ever
      else await backend.stop();
    };
    const outcome = await outcomeOf(clock, startTimeoutMs, () => Promise.race([start(), this.ended]));
    if (outcome.ok) return host.opened();
    awaited = false;
    this.starting = undefined;
    const cause = outcome.error;
    if (cause instanceof LockError) throw cause;
    const detail = previous ? `. The previous attempt failed: ${previous.message}` : '';
    const message = `The lock backend "${backend.traits.name}" did not start: ${cause.message}${detail}`;
    throw new LockUnavailableError(message, { cause });
  }

  /** Retries the connection, because the server may be starting as part of the same deployment. */
  private async reach(untilMs: number, onRetry: (error: Error) => void): Promise<void> {
    const { backend, contact } = this;
    const { clock } = this.settings;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      try {
        return await backend.start(contact);
      } catch (error) {
        const isAway = error instanceof BackendError && error.certainty === 'unknown';
        if (!isAway || this.stopping || clock.now() + pauseMs >= untilMs) throw error;
        onRetry(error);
        if (pauseMs === FIRST_PAUSE_MS) contact.report(error);
        await new Promise<void>((resolve) => {
          clock.setTimer(resolve, pauseMs);
        });
      }
    }
  }

  private async stopNow(): Promise<void> {
    this.end();
    await this.host.close();
    const { clock, callTimeoutMs } = this.settings;
    // a backend that others share is stopped by those alone who have started it
    if (this.running || this.surplus > 0) await outcomeOf(clock, callTimeoutMs, () => this.stopBackend());
    this.contact.host = undefined;
    this.host.closed();
  }

  private async stopBackend(): Promise<void> {
    const stops = this.surplus + (this.running ? 1 : 0);
    for (let n = 0; n < stops; n++) await this.backend.stop();
  }
}

function shutDown(): LockUnavailableError {
  return new LockUnavailableError(
    'The lock service is shut down; finish the work before the application closes.',
  );
}
