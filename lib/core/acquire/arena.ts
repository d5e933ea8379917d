import type { Claim, LockBackend, LockMode } from '../../spi/lock-backend.js';
import type { Clock } from '../../common/clock.js';
import type { FenceMonitor } from '../health/fence-monitor.js';
import type { Gates } from '../gates.js';
import type { Hold } from '../lease/hold.js';
import type { Link, LinkedList } from '../../common/linked-list.js';
import type { Terms } from '../options.js';
import type { Calls } from '../outcome.js';
import type { Refusal } from './refusal.js';
import type { RequestMonitor } from '../health/request-monitor.js';
import type { Heartbeat } from './heartbeat.js';
import type { Line } from './line.js';
import type { Verdict } from './verdict.js';

/** Who wants a key. */
export interface Asker {
  /** When the wait began, where other keys came before this one. */
  readonly sinceMs?: number | undefined;
  onResult(result: Hold | Refusal, terms: Terms): void;
}

/** One request for one key, as those see it who are told of it. */
export interface Entrant extends Link<Entrant> {
  readonly name: string;
  readonly mode: LockMode;
  readonly pattern: string | undefined;
  readonly terms: Terms;
  readonly line: Line;
  readonly startMs: number;
  readonly asker: Asker;
  /** The service is closing. */
  close(): void;
}

/** What all contenders of a service have in common. */
export interface Arena {
  readonly clock: Clock;
  readonly backend: LockBackend;
  readonly calls: Calls;
  readonly gates: Gates;
  readonly callTimeoutMs: number;
  /** All that wait for an answer. */
  readonly contenders: LinkedList<Entrant>;
  readonly heartbeat: Heartbeat;
  readonly requests: RequestMonitor;
  /** Absent if the backend's tokens need not increase. */
  readonly fences: FenceMonitor | undefined;
  /** What is sent for whoever came at `sinceMs`, with an owner of its own. */
  claimOf(key: string, terms: Terms, queue: boolean, sinceMs: number): Claim;
  /** Something of that claim may be left on the server. */
  abandon(name: string, claim: Claim): void;
  /** The server said that it has to wait; told once a request. */
  waits(entrant: Entrant): void;
  /** It was granted, or given up. */
  decided(entrant: Entrant, verdict: Verdict): void;
}
