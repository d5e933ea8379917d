/** The contract between the poller and a connection that other processes interrupt to wake this one. */
import type { Claim } from '../../../spi/lock-backend.js';

/** A key's exclusive holder at the time of a wake-up or poll. */
export interface CurrentHolder {
  readonly key: string;
  readonly owner: string;
  readonly fence: bigint;
}

export interface WakeupListener {
  /** The number of awaited keys. */
  readonly size: number;
  /** One of the awaited keys may be available. Wake-ups pause until {@link WakeupSource.resume}. */
  wake(holding?: CurrentHolder): void;
  /** Passes the lock to its waiter, if that is in this process. The handoff must be durable. */
  deliverHandoff(holder: CurrentHolder): void;
}

/** A dedicated session that blocks on the server until another process interrupts it. Best effort. */
export interface WakeupSource {
  listener: WakeupListener | undefined;
  readonly isConnected: boolean;
  /** Requests wake-ups for the claim's owner while this process has waiters. They may start late or never. */
  subscribe(claim: Claim): void;
  /** Resumes after a wake-up if there are waiters. True means that wake-ups may have been missed in between. */
  resume(): boolean;
}
