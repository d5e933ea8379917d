/** The interfaces between the `Acquirer` and its pending acquisitions. */
import type { Claim, LockBackend, LockMode } from '../../spi/lock-backend.js';
import type { Clock } from '../../common/time/clock.js';
import type { FenceMonitor } from '../health/fence-monitor.js';
import type { RequestLimiters } from '../backend-calls/request-limiters.js';
import type { HeldLock } from '../lease/held-lock.js';
import type { Link, LinkedList } from '../../common/collections/linked-list.js';
import type { ResolvedLockOptions } from '../input/options.js';
import type { CallRunner } from '../backend-calls/outcome.js';
import type { AcquireFailure } from './acquire-failure.js';
import type { RequestMonitor } from '../health/request-monitor.js';
import type { Heartbeat } from './heartbeat.js';
import type { LocalWaitQueue } from './local-wait-queue.js';
import type { Granted, Refused } from './verdict.js';
import type { LockCall } from '../input/lock-call.js';
import type { OwnerIds } from '../lease/owner.js';

/** Receives the result for one key. */
export type AcquireListener = (result: HeldLock | AcquireFailure) => void;

/** A pending acquisition of one key, as the `Acquirer` sees it. */
export interface AcquireRequest extends Link<AcquireRequest> {
  readonly name: string;
  readonly mode: LockMode;
  readonly pattern: string | undefined;
  readonly options: ResolvedLockOptions;
  readonly call: LockCall;
  readonly waitQueue: LocalWaitQueue;
  readonly startMs: number;
  /** When the caller's wait began; before `startMs` if other keys were acquired first. */
  readonly sinceMs: number;
  readonly listener: AcquireListener;
  /** Whether it has queued behind a holder or another waiter. */
  readonly hadToWait: boolean;
  /** Fails the acquisition on shutdown. */
  close(): void;
}

/** The dependencies that all pending acquisitions of a service share. */
export interface AcquireContext {
  readonly clock: Clock;
  readonly backend: LockBackend;
  readonly calls: CallRunner;
  readonly limiters: RequestLimiters;
  readonly callTimeoutMs: number;
  readonly pending: LinkedList<AcquireRequest>;
  readonly heartbeat: Heartbeat;
  readonly requests: RequestMonitor;
  /** Absent if the backend's tokens need not increase. */
  readonly fences: FenceMonitor | undefined;
  readonly owners: OwnerIds;
  /** Schedules the removal of any server state that the claim may have left. */
  abandon(name: string, claim: Claim): void;
  /** Called once per acquisition when the server first reports the key as busy. */
  onWaiting(request: AcquireRequest): void;
  /** Called once per acquisition with its result. */
  onSettled(request: AcquireRequest, verdict: Granted | Refused): void;
}
