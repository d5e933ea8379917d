import { channel } from 'node:diagnostics_channel';
import { Subject, type Observable } from 'rxjs';
import type { Certainty } from '../seam/backend-error.js';
import type { LockMode } from '../seam/lock-backend.js';
import type { LossReason } from '../seam/errors.js';
import { safeStream } from './safe-stream.js';
import { outsideOfScopes } from './scope-storage.js';

/** What an event is about. */
export interface LockSubject {
  /** That of the caller, without the prefix. */
  readonly key: string;
  /** How it is held, or was to be. */
  readonly mode: LockMode;
  /**
   * What the keys of the call have in common: the template of `@Locked`, or the option `pattern`. Unlike keys, there
   * are few of them, so they can be labels of metrics.
   */
  readonly pattern: string | undefined;
}

interface Granted extends LockSubject {
  readonly fence: bigint;
}

/** What happens to the locks of one service. */
export type LockEvent =
  /** The server said that the caller has to wait; of those who wait in one process, each tells when it is at the head. */
  | ({ readonly type: 'waiting' } & LockSubject)
  | ({ readonly type: 'acquired'; readonly waitedMs: number } & Granted)
  /** Somebody who holds it asked for it once more. */
  | ({ readonly type: 'reentered' } & Granted)
  /** It was not free within the wait; `unsent`: nobody knows, because its turn to be asked for did not come. */
  | ({
      readonly type: 'busy';
      readonly waitedMs: number;
      readonly holder?: string;
      readonly unsent?: boolean;
    } & LockSubject)
  /** The server refused (`denied`), or its answer did not come (`unknown`). */
  | ({
      readonly type: 'unavailable';
      readonly waitedMs: number;
      readonly certainty: Certainty;
      readonly error: Error;
    } & LockSubject)
  /** Its signal, what it was a part of, or the end of the service ended the wait. */
  | ({ readonly type: 'aborted'; readonly waitedMs: number } & LockSubject)
  | {
      readonly type: 'skipped';
      readonly key: string;
      /** What did not run: `Jobs.nightly`. */
      readonly site: string;
      readonly why: string;
    }
  /** A lease was renewed so much too late because the event loop was blocked, or starved. */
  | ({ readonly type: 'renewed-late'; readonly lagMs: number; readonly ttlMs: number } & Granted)
  /** It has been held for many times its ttl; told once. */
  | ({ readonly type: 'held-long'; readonly heldMs: number; readonly ttlMs: number } & Granted)
  | ({
      readonly type: 'lost';
      readonly reason: LossReason;
      readonly heldMs: number;
      /** How long the event loop stood still, when that is why no renewal was confirmed. */
      readonly blockedMs?: number;
    } & Granted)
  | ({
      readonly type: 'released';
      readonly heldMs: number;
      /** False when the server did not know it as ours any more; undefined when it did not say. */
      readonly wasHeld: boolean | undefined;
    } & Granted)
  | { readonly type: 'release-failed'; readonly key: string; readonly error: Error }
  /** So many callers of this process wait for one key; told at each doubling. */
  | { readonly type: 'crowded'; readonly key: string; readonly waiting: number }
  /**
   * So many steps wait in this process to be sent to a server that takes `room` of them at a time; told at each doubling.
   * Renewals do not wait.
   */
  | { readonly type: 'congested'; readonly waiting: number; readonly room: number }
  /** Something may be left on the server; it is tried until it is gone, and each failure is told. */
  | { readonly type: 'cleanup-owed'; readonly key: string; readonly error: Error }
  | { readonly type: 'cleanup-paid'; readonly key: string }
  /** The ttl did it. */
  | { readonly type: 'cleanup-expired'; readonly key: string }
  /** The service was closed before these were done: their ttl will do it. */
  | { readonly type: 'cleanups-left'; readonly count: number }
  /** This replica leads the group from here on. */
  | { readonly type: 'elected'; readonly group: string; readonly term: bigint }
  | { readonly type: 'deposed'; readonly group: string; readonly term: bigint }
  /** A job came to nothing, after its last attempt; told once, by one replica. */
  | {
      readonly type: 'job-failed';
      readonly job: string;
      /** Its id in the record. */
      readonly run: string;
      /** `failed`, `timed-out`, `died`, or `missed` when it was due and no replica ran it. */
      readonly outcome: string;
      readonly error: string;
      readonly attempt: number;
      /** Why it ran: `cron`, `manual`, `retry`, `misfire` or `after`. */
      readonly cause: string;
    }
  /** Somebody stepped in by the console. */
  | {
      readonly type: 'steered';
      readonly by: string;
      /** As in `release-lock`. */
      readonly action: string;
      /** The key, group, job, run or queue. */
      readonly subject: string;
      readonly done: boolean;
      /** What became of it, in a sentence. */
      readonly says: string;
    }
  /** A server behind the locks: found by a health check, or because something went wrong. */
  | { readonly type: 'node-down'; readonly node: string; readonly role: string; readonly error: string }
  | { readonly type: 'node-up'; readonly node: string; readonly role: string }
  /** Something that no caller hears of. */
  | { readonly type: 'backend-error'; readonly error: Error };

/** What is published on the diagnostics channel `nestjs-interlock`. */
export interface LockMessage {
  /** What happened. */
  readonly event: LockEvent;
  /** Whose event it is. */
  readonly locks: {
    /** Of the service; undefined for the one without a name. */
    readonly name: string | undefined;
    readonly prefix: string;
    readonly identity: string;
    readonly backend: string;
  };
}

const DIAGNOSTICS = channel('nestjs-interlock');

/** Whoever keeps the log. None of these may throw. */
export interface EventLog {
  /** What somebody should hear of though nobody listens. */
  write(event: LockEvent): void;
  /** All servers are up, after something went wrong. */
  allWell(): void;
  /** Reports unsafe usage. */
  warn?(message: string): void;
  listenerThrew(error: unknown): void;
  /** Nothing more comes. */
  close(): void;
}

/** The events of one service. Whoever listens cannot harm it. */
export class LockEvents {
  log: EventLog | undefined;
  /** Whoever looks after the servers; never throws. */
  watch: { notice(event: LockEvent): void } | undefined;
  origin: LockMessage['locks'] | undefined;
  private readonly subject = new Subject<LockEvent>();
  readonly stream: Observable<LockEvent> = safeStream(this.subject, (error) =>
    this.log?.listenerThrew(error),
  );

  /** False while nobody listens, so that nothing has to be made up for nobody. */
  get observed(): boolean {
    return this.subject.observed || DIAGNOSTICS.hasSubscribers;
  }

  /** At once: whoever heard of it later would see a world that has moved on. */
  emit(event: LockEvent): void {
    outsideOfScopes(() => this.tell(event));
  }

  /** Like `emit`, for what somebody should hear of though nobody listens. */
  alert(event: LockEvent): void {
    this.log?.write(event);
    this.watch?.notice(event);
    if (this.observed) this.emit(event);
  }

  complete(): void {
    this.log?.close();
    this.subject.complete();
  }

  private tell(event: LockEvent): void {
    if (this.origin && DIAGNOSTICS.hasSubscribers) {
      DIAGNOSTICS.publish({ event, locks: this.origin } satisfies LockMessage);
    }
    this.subject.next(event);
  }
}
