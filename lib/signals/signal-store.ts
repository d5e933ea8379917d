/** The interface that the memory, Redis and SQL signal stores implement. */
import type { Address } from './signal-envelope.js';

/** The heartbeat and subscription changes of a listener, which is one service in one process. */
export interface SyncRequest {
  readonly listener: string;
  /** How long the listener stays registered without another sync; 0 unregisters it. */
  readonly leaseMs: number;
  /** Whether to return all unacknowledged envelopes, in case notifications were lost. */
  readonly fetchesUnacked: boolean;
  /** Names and patterns to add, each with the number of retained signals to return. */
  readonly added: readonly { readonly name: string; readonly maxRetained: number }[];
  readonly removed: readonly string[];
  /** Each is forwarded to the sender and deletes its envelope. */
  readonly acks: readonly { readonly id: string; readonly to: Address; readonly text: string }[];
}

export interface SyncResponse {
  /** False if the listener is new or was dropped, so that signals may have been missed. */
  readonly wasKnown: boolean;
  /** Unacknowledged envelopes. */
  readonly envelopes: readonly string[];
  /** For each added pattern: whether it was new, and its retained envelopes. */
  readonly found: readonly { readonly isNew: boolean; readonly retained: readonly string[] }[];
  /** The delay until the next sync, on stores that may not send notifications. */
  readonly pollMs?: number;
}

export interface PublishRequest {
  readonly id: string;
  /** The name, and all patterns that match it. */
  readonly names: readonly string[];
  readonly envelope: string;
  readonly isUnicast: boolean;
  /**
   * Whether an earlier attempt may still arrive. A unicast then becomes claimable even without a subscriber, so that
   * its withdrawal also covers that attempt.
   */
  readonly isResend?: boolean;
  /** 0 if the signal is not retained. */
  readonly retainMs: number;
  /** The deadline of a retained signal. After it, the store sends nothing and rejects with `requestExpired()`. */
  readonly notAfterMs?: number | undefined;
  /** Senders do not wait for a listener with an acknowledgement outstanding for longer than this. */
  readonly ackTimeoutMs: number;
}

/**
 * Each method is atomic and idempotent. Every signal published after a sync has returned reaches that listener, by
 * notification or in a later sync.
 */
export interface SignalStore {
  readonly address: Address;
  /** Leaves time for listeners that poll, however short `callTimeout` is. */
  readonly minAckTimeoutMs?: number;
  /** True if concurrent claims share a request. */
  readonly batchesClaims?: boolean;
  /** Fetches new acknowledgements. Defined only if the store cannot notify senders. */
  readonly pollAcks?: (() => Promise<readonly string[]>) | undefined;
  sync(sync: SyncRequest): Promise<SyncResponse>;
  /** @returns the listeners that are likely to acknowledge soon */
  publish(request: PublishRequest): Promise<readonly string[]>;
  /** Claims a unicast. `gone`: another claimant has it; `nobody`: it had no subscriber. */
  claim(id: string, claimant: string): Promise<'mine' | 'gone' | 'nobody'>;
  /** Stops listening for notifications. */
  close(): void;
}

/** The server drops a listener whose unacknowledged envelopes exceed this size. */
export const MAX_UNACKED_BYTES = 4 * 1024 * 1024;
/** How long the claimant of a unicast is recorded. */
export const CLAIM_TTL_MS = 60_000;

/** The delays between attempts of a failed store operation. */
export const RETRY_BACKOFF = { initialMs: 25, maxMs: 1_000 };
