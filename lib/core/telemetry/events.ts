/** The events of a lock service, and their delivery to subscribers, the log and the diagnostics channel. */
import { channel } from 'node:diagnostics_channel';
import { Subject, type Observable } from 'rxjs';
import { type Certainty, isAboutMovedRoutines } from '../../spi/backend-error.js';
import type { LockMode } from '../../spi/lock-backend.js';
import type { LossReason } from '../../common/errors/errors.js';
import { safeStream } from '../../common/async/safe-stream.js';
import { detached } from '../context/scope-storage.js';

/** The lock that an event refers to. */
export interface LockSubject {
  /** The caller's key, without the prefix. */
  readonly key: string;
  /** The held or requested mode. */
  readonly mode: LockMode;
  /** The `@Locked` template or the `pattern` option. Its low cardinality makes it suitable as a metric label. */
  readonly pattern: string | undefined;
}

interface Granted extends LockSubject {
  readonly fence: bigint;
}

interface MessageSubject {
  readonly queue: string;
  readonly id: string;
}

/** An error that user code has thrown in the background. */
export interface HandlerFailure {
  readonly kind:
    | 'job'
    | 'failure-listener'
    | 'elected'
    | 'deposed'
    | 'leader-listener'
    | 'signal'
    | 'consumer'
    | 'loader';
  /** The method, such as `Jobs.nightly`, or the name of a registered job. */
  readonly site: string;
  /** The thrown value. */
  readonly error: unknown;
}

/** An event of one lock service. Later releases may add types. */
export type LockEvent =
  /** The server queued the caller. Emitted for each waiter when it is first in the local wait queue. */
  | ({ readonly type: 'waiting' } & LockSubject)
  | ({ readonly type: 'acquired'; readonly waitedMs: number } & Granted)
  /** A holder acquired the lock again (reentrancy). */
  | ({ readonly type: 'reentered' } & Granted)
  /** The wait timed out. `unsent`: the request was still queued locally, so the key's state is unknown. */
  | ({
      readonly type: 'busy';
      readonly waitedMs: number;
      readonly holder?: string;
      readonly unsent?: boolean;
    } & LockSubject)
  /** The server rejected the request (`denied`) or did not respond (`unknown`). */
  | ({
      readonly type: 'unavailable';
      readonly waitedMs: number;
      readonly certainty: Certainty;
      readonly error: Error;
    } & LockSubject)
  /** The wait was aborted by its signal, an enclosing scope or shutdown. */
  | ({ readonly type: 'aborted'; readonly waitedMs: number } & LockSubject)
  | {
      readonly type: 'skipped';
      readonly key: string;
      /** The skipped method, such as `Jobs.nightly`. */
      readonly site: string;
      readonly why: string;
    }
  /** A renewal was `lagMs` late because the event loop was blocked or starved. */
  | ({ readonly type: 'renewed-late'; readonly lagMs: number; readonly ttlMs: number } & Granted)
  /** The lock has been held for many times its TTL. Emitted once. */
  | ({ readonly type: 'held-long'; readonly heldMs: number; readonly ttlMs: number } & Granted)
  | ({
      readonly type: 'lost';
      readonly reason: LossReason;
      readonly heldMs: number;
      /** How long the event loop was blocked, if that caused the loss. */
      readonly blockedMs?: number;
    } & Granted)
  | ({
      readonly type: 'released';
      readonly heldMs: number;
      /**
       * Undefined if the server did not confirm, or if a retry found the lock gone after an attempt with an unknown
       * outcome. False if the lock had been transferred with its handle and was gone.
       */
      readonly wasHeld: boolean | undefined;
    } & Granted)
  | { readonly type: 'release-failed'; readonly key: string; readonly error: Error }
  /** Contention: many local callers are waiting for one key. Emitted each time the count doubles. */
  | { readonly type: 'crowded'; readonly key: string; readonly waiting: number }
  /**
   * Requests are queued locally for a server that accepts `room` at a time. Emitted each time the count
   * doubles. Renewals bypass the queue.
   */
  | { readonly type: 'congested'; readonly waiting: number; readonly room: number }
  /** A cleanup is pending: an entry may remain on the server. Emitted for each failed attempt to remove it. */
  | { readonly type: 'cleanup-owed'; readonly key: string; readonly error: Error }
  | { readonly type: 'cleanup-paid'; readonly key: string }
  /** The entry expired before the cleanup succeeded. */
  | { readonly type: 'cleanup-expired'; readonly key: string }
  /** The service shut down with cleanups pending. Their entries will expire. */
  | { readonly type: 'cleanups-left'; readonly count: number }
  /** This instance became the group's leader. */
  | { readonly type: 'elected'; readonly group: string; readonly term: bigint }
  | { readonly type: 'deposed'; readonly group: string; readonly term: bigint }
  /** Emitted for each failed attempt, by the process that ran it, unless the error is the abort of its signal. */
  | ({ readonly type: 'handler-failed' } & HandlerFailure)
  /** A job failed its last attempt. Emitted once, by one instance. */
  | {
      readonly type: 'job-failed';
      readonly job: string;
      /** Set for a stored job. */
      readonly handler?: string;
      /** The run's ID in the job records. */
      readonly run: string;
      /** `failed`, `timed-out`, `died`, `skipped`, or `missed` when it was due and no instance ran it. */
      readonly outcome: string;
      /** The code of `error`, as in `JobRecord`. */
      readonly reason?: string;
      readonly error: string;
      readonly attempt: number;
      /** Why it ran: `cron`, `manual`, `retry`, `misfire` or `after`. */
      readonly cause: string;
    }
  /** The server accepted a push. In a transaction, it may still be rolled back. */
  | ({ readonly type: 'message-pushed'; readonly duplicate: boolean } & MessageSubject)
  /** A `@Consumes` handler ended. `interrupted`: it outlasted `shutdownTimeout`. */
  | ({
      readonly type: 'message-handled';
      readonly site: string;
      readonly deliveries: number;
      readonly outcome: 'completed' | 'failed' | 'timed-out' | 'skipped' | 'interrupted';
      readonly durationMs: number;
      /** The value that the handler threw, if any. */
      readonly error: unknown;
    } & MessageSubject)
  /** A message was dead-lettered. Emitted by the process whose request moved it. */
  | ({
      readonly type: 'message-dead';
      readonly reason: string;
      readonly deliveries: number;
      readonly error?: string;
    } & MessageSubject)
  /** A consumer lost its hold on an unsettled message. `site` is undefined outside `@Consumes`. */
  | ({
      readonly type: 'message-lost';
      readonly site: string | undefined;
      readonly reason: LossReason;
      readonly error: Error;
    } & MessageSubject)
  /** A message has been held for many times its visibility timeout. Emitted once per delivery. */
  | ({
      readonly type: 'message-held-long';
      readonly site: string | undefined;
      readonly heldMs: number;
    } & MessageSubject)
  /** An admin action was performed in the console. */
  | {
      readonly type: 'steered';
      readonly by: string;
      /** For example `release-lock`. */
      readonly action: string;
      /** The key, group, job, run or queue. */
      readonly subject: string;
      /** Undefined if the outcome is unknown. */
      readonly done: boolean | undefined;
      /** A description of the result. */
      readonly says: string;
    }
  /** A lock server is down, as detected by a health check or after an error. */
  | { readonly type: 'node-down'; readonly node: string; readonly role: string; readonly error: string }
  | { readonly type: 'node-up'; readonly node: string; readonly role: string }
  /** The heartbeats of an instance with jobs show that the server was emptied, or has returned with older data. */
  | { readonly type: 'data-lost'; readonly error: string }
  /** A background error that reaches no caller. */
  | { readonly type: 'backend-error'; readonly error: Error };

/** A message on the `nestjs-interlock` diagnostics channel. */
export interface LockMessage {
  /** The event. */
  readonly event: LockEvent;
  /** The service that emitted the event. */
  readonly locks: {
    /** The service's name; undefined for the default service. */
    readonly name: string | undefined;
    readonly prefix: string;
    readonly identity: string;
    readonly backend: string;
  };
}

const DIAGNOSTICS = channel('nestjs-interlock');

/** Logs events. No method may throw. */
export interface EventLog {
  /** Logs an event that matters even without subscribers. */
  write(event: LockEvent): void;
  /** Called when all servers have recovered. */
  allWell(): void;
  /** Reports unsafe usage. */
  warn?(message: string): void;
  /** @internal Reports a problem that keeps the application from starting, or makes it work on other data than its own. */
  error?(message: string): void;
  listenerThrew(error: unknown): void;
  /** Called after the last event. */
  close(): void;
}

/** The event stream of one service, isolated from subscriber errors. */
export class LockEvents {
  private readonly subject = new Subject<LockEvent>();
  readonly stream: Observable<LockEvent> = safeStream(this.subject, (error) =>
    this.log?.listenerThrew(error),
  );

  /**
   * @param origin identifies the service on the diagnostics channel
   * @param onAlert informs the server health monitor; never throws
   */
  constructor(
    readonly log?: EventLog,
    private readonly origin?: LockMessage['locks'],
    private readonly onAlert?: (event: LockEvent) => void,
  ) {}

  /** False without subscribers, so that callers can skip building events. */
  get observed(): boolean {
    return this.subject.observed || DIAGNOSTICS.hasSubscribers;
  }

  /** Emits synchronously, so that subscribers see the state that the event describes. */
  emit(event: LockEvent): void {
    // A subscriber must not inherit the locks of the caller that caused the event.
    detached(() => this.publish(event));
  }

  /** Like `emit`, but also logs the event. */
  alert(event: LockEvent): void {
    if (event.type === 'backend-error' && isAboutMovedRoutines(event.error))
      this.log?.error?.(event.error.message);
    else this.log?.write(event);
    this.onAlert?.(event);
    if (this.observed) this.emit(event);
  }

  complete(): void {
    this.log?.close();
    this.subject.complete();
  }

  private publish(event: LockEvent): void {
    if (this.origin && DIAGNOSTICS.hasSubscribers) {
      DIAGNOSTICS.publish({ event, locks: this.origin } satisfies LockMessage);
    }
    this.subject.next(event);
  }
}
