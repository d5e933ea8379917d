import type { WakeupListener } from '../shared/notification-router.js';
import type { Claim, Grant, NodeHealth } from '../../spi/lock-backend.js';

/** One of several tries of a claim. */
export interface Try {
  readonly claim: Claim;
  /** No later try of that claim has the same. */
  readonly round: string;
  /** The fence that it is to have where nobody has written as high a one; 0 to be told how high it has to be; absent for none. */
  readonly fence?: number | undefined;
}

/** Whose vote a node has given: an owner; `?owner`, kept for that one for a moment; or `|owner`, which lingers. */
export type Holder = string;

/** Somebody else has the vote. */
export interface Refusal {
  readonly kind: 'no';
  readonly holder: Holder;
  readonly leftMs: number;
  /** Of its place in the line; '' without one. */
  readonly ticket: string;
  /** When that was, by the node's clock in µs; 0 without a place. */
  readonly atUs: number;
}

/** What a node answers to a claim. */
export type Vote =
  /** It has voted for it; a new fence has to be above `floor`, 0 when not asked. `fence`: what is written here for this claim. */
  | { readonly kind: 'yes'; readonly floor: number; readonly fence?: number }
  | Refusal
  /** The owner has been abandoned. */
  | { readonly kind: 'gone' };

/** What a node says of a key. */
export interface Sight {
  readonly holder: Holder | undefined;
  readonly leftMs: number;
  readonly waiting: number;
  readonly fence: number;
}

/** What becomes of a release and of the claim behind it. */
export interface Passing {
  /** Whether it was his who gave it back. */
  readonly released: Promise<boolean>;
  readonly vote: Promise<Vote>;
}

/**
 * One node of a quorum. Each method is one atomic step there; it rejects with a `BackendError` alone, and keeps the order in
 * which it was called.
 */
export interface Voter {
  /** Where it is, for people; never with credentials. */
  readonly name: string;
  /** It left a question unanswered, and has said nothing since: nobody waits for it, as long as the others will do. */
  isSilent: boolean;
  /** @param ticket that of its place in the line; '' to take one, undefined to leave no trace */
  vote(attempt: Try, ticket: string | undefined): Promise<Vote>;
  /** The fence itself when it was written, a higher one as a negative number, or 0 when it has no vote here. */
  writeFence(claim: Claim, fence: number): Promise<number>;
  /**
   * Takes the vote of a try back; with a ticket, the place stays.
   *
   * @param isSplit nobody had a majority: the key is kept for whoever has waited longest, and he is told
   */
  withdraw(attempt: Try, ticket: string | undefined, isSplit?: boolean): void;
  /** For each whether the vote is his; none is given. */
  renew(grants: readonly Grant[]): Promise<readonly boolean[]>;
  /** Gives a vote to a holder who has a majority without it. */
  restore(grant: Grant): void;
  /**
   * Whether it was his. Whoever waits here longest may get the vote at once, and is told so.
   *
   * @param nextFence that of the next owner: the same at all nodes
   */
  release(claim: Claim, lingerMs: number, nextFence: number): Promise<boolean>;
  /**
   * A release, and a vote on the next claim of this process behind it, in one step: whoever came clearly earlier still comes
   * first.
   */
  pass(released: Claim, nextFence: number, attempt: Try, ticket: string | undefined): Passing;
  abandon(claim: Claim): Promise<boolean>;
  evict(key: string): Promise<boolean>;
  inspect(key: string): Promise<Sight>;
  /** The keys of votes that begin with the prefix, page by page. */
  list(prefix: string): AsyncIterable<readonly string[]>;
  health(limitMs?: number): Promise<NodeHealth>;

  listen(owner: string, listener: WakeupListener): void;
  forget(owner: string): void;
}

/** The nodes that decide together. */
export class Panel {
  /** So many are more than half. */
  readonly majority: number;

  constructor(readonly voters: readonly Voter[]) {
    this.majority = Math.floor(voters.length / 2) + 1;
  }
}
